# A valid object of each kind that the offline commands read, unless examples/ has one of Kube-OVN's.
apiVersion: v1
kind: Pod
metadata: {name: sample, labels: {app: web}, annotations: {note: text}}
spec:
  hostNetwork: false
  restartPolicy: Always
  containers:
    - name: web
      image: web
      ports: [{name: http, containerPort: 80, protocol: TCP}]
      resources: {limits: {cpu: 1, memory: 1Gi}}
---
apiVersion: v1
kind: Service
metadata: {name: sample}
spec:
  type: NodePort
  selector: {app: web}
  sessionAffinity: ClientIP
  externalTrafficPolicy: Local
  internalTrafficPolicy: Cluster
  ipFamilyPolicy: SingleStack
  ipFamilies: [IPv4]
  ports: [{port: 80, targetPort: 8080, protocol: UDP}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: sample}
spec:
  podSelector: {matchExpressions: [{key: app, operator: In, values: [web]}]}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{podSelector: {matchLabels: {app: db}}, namespaceSelector: {}}]
      ports: [{port: http}]
  egress:
    - to: [{ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16]}}]
      ports: [{port: 53, endPort: 54, protocol: UDP}]
---
{apiVersion: v1, kind: Namespace, metadata: {name: sample, labels: {team: a}}}
---
{apiVersion: v1, kind: Node, metadata: {name: sample}, spec: {taints: [{key: gpu, effect: NoSchedule}]}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: sample}, data: {key: value}}
---
apiVersion: v1
kind: Endpoints
metadata: {name: sample}
subsets: [{addresses: [{ip: 10.0.0.1}], ports: [{port: 80, protocol: TCP}]}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: sample}
addressType: IPv4
endpoints: [{addresses: [10.0.0.1], conditions: {ready: true}}]
ports: [{port: 80, protocol: TCP}]
---
{apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: sample}, spec: {cidrs: [10.200.0.0/24]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: sample}
spec:
  replicas: 2
  strategy: {type: Recreate}
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: web}]}}
---
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: sample}
spec:
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: web}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: sample}
spec:
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: web}]}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: sample}
spec:
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: web}]}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: sample}
spec:
  template: {spec: {restartPolicy: Never, containers: [{name: web, image: web}]}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: sample}
spec:
  schedule: 0 0 * * *
  concurrencyPolicy: Forbid
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: web, image: web}]}}}}
---
apiVersion: kubeovn.io/v1
kind: IP
metadata: {name: sample.default}
spec: {subnet: ovn-default, podName: sample, namespace: default}
---
apiVersion: kubeovn.io/v1
kind: DNSNameResolver
metadata: {name: sample}
spec: {name: example.org.}
---
apiVersion: kubeovn.io/v1
kind: RouterLBRule
metadata: {name: sample}
spec: {vpc: blue, ovnEip: public, selector: ["app:web"], ports: [{name: http, port: 80, protocol: TCP}]}
---
apiVersion: kubeovn.io/v1
kind: VpcDns
metadata: {name: sample}
spec: {vpc: blue, subnet: blue, replicas: 1}
