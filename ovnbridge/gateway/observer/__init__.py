"""The container `observability` in the pods of a VpcEgressGateway. Its metrics and records have Kube-OVN's names."""
