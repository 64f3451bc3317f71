"""The pods of a VpcEgressGateway. All replicas forward, and each configures itself from an annotation."""
