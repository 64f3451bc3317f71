# For the Prometheus operator. kube-prometheus-stack selects ServiceMonitors by the name of its Helm release.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: ovnbridge, namespace: kube-system, labels: {release: kube-prometheus-stack}}
spec:
  jobLabel: app  # dashboards ask for these jobs
  selector:
    matchExpressions:
      - key: app
        operator: In
        values: [kube-ovn-controller, kube-ovn-monitor, kube-ovn-webhook, kube-ovn-cni, kube-ovn-speaker, kube-ovn-pinger]
  endpoints: [{port: metrics, interval: 15s}]
---
apiVersion: v1
kind: Service
metadata: {name: kube-ovn-webhook-metrics, namespace: kube-system, labels: {app: kube-ovn-webhook}}
spec:
  selector: {app: kube-ovn-webhook}
  ports: [{name: metrics, port: 10663}]
