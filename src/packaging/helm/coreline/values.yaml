# The manual describes these values in src/docs/kubernetes.md.

# Required: the container image, such as registry.example.org/coreline:0.6.0. The tag 0.6.0-minimal, without a shell, works too.
image: ""
imagePullSecrets: []

# The number of brokers. Brokers that are removed are decommissioned first.
replicas: 3
# How many of the first pods are voters of the metadata quorum: 3, 5, or 1 for development. It cannot be changed later.
controllers: 3
# Derived from the namespace and the release name if empty. It cannot be changed later.
clusterId: ""
# Stops all pods, and keeps their volumes.
stopped: false

# Whole CPU cores and memory of each pod, as both request and limit.
cores: 2
memory: 4Gi

# The persistent volumes of each pod. These values cannot be changed later.
storage:
  volumes: 1
  size: 100Gi
  # The default storage class if empty.
  className: ""

# Broker settings, such as num.partitions: 6. A change restarts the pods one at a time.
config: {}

# Sets broker.rack to the zone of the pod's node, and spreads the pods over the zones.
racksFromZones: true
# Whether 2 pods may run on the same node.
shareNodes: false

tls:
  # A Secret with tls.crt, tls.key and ca.crt. If it is set, all listeners use TLS, and nodes authenticate by mTLS.
  secretName: ""
  # The subject of the certificate, which is the principal of the nodes. CN=RELEASE-NAME if empty.
  subject: ""
  # An entry of the Secret with both key and certificate, which replaces tls.crt and tls.key. Only this entry is reloaded without
  # a restart when it is renewed.
  combinedKey: ""

# SCRAM users. If there are any, clients must authenticate, and need ACLs. Requires TLS.
users: []
#  - name: alice
#    secretName: alice
#    secretKey: password
#    superUser: false
#    acls: ["--producer --topic orders", "--consumer --topic orders --group *"]

# The IP families of all Services: [IPv6], or both for dual stack, with the cluster's primary family first. The first cannot be
# changed later. Unless IPv6 is listed, the brokers listen on IPv4 only.
ipFamilies: []

# One Service per broker, for clients outside of Kubernetes. {id} stands for the broker's id.
external:
  # LoadBalancer or NodePort; disabled if empty.
  type: ""
  # The advertised host, such as kafka-{id}.example.org or "[2001:db8::1]". With NodePort, the IP address of the pod's node if empty.
  host: ""
  # With LoadBalancer, the port of each Service.
  port: 9095
  # With NodePort, the port of broker 0. Broker N has this port plus N.
  firstNodePort: 31090
  annotations: {}

# See src/docs/tiered-storage.md. Further settings, such as the region or the endpoint, go into config.
tieredStorage:
  # Such as s3://bucket/prefix; disabled if empty.
  url: ""
  # A Secret with the entries accessKeyId and secretAccessKey, for S3 or Azure.
  secretName: ""
  # Whether credentials may come from a workload identity or the instance-metadata service.
  instanceCredentials: false

# Fills empty volumes from the backup in tieredStorage.url. See src/docs/kubernetes.md, and disable it again afterwards.
restore:
  enabled: false
  # Further flags of `coreline restore`, such as --at=2026-01-31T12:00:00Z.
  flags: []

# Serves the web console and the schema registry on port 8081.
console: false

monitoring:
  # These 2 need the Prometheus Operator.
  serviceMonitor: false
  alerts: false
  # A Secret whose entry token lets scrapes read the metrics of topics and groups. If it is empty, the chart creates a random one
  # for a ServiceMonitor of a cluster with users. Tools that render the chart without access to the cluster need a name here.
  tokenSecretName: ""
  # A ConfigMap for Grafana's dashboard sidecar.
  dashboard: false
  # Labels by which Prometheus selects the ServiceMonitor and the PrometheusRule.
  labels: {}

scaling:
  # Admission policies that refuse to stop a pod while another one is down, to remove brokers without decommissioning them, and
  # to change fixed values. Creating them requires cluster-wide permissions.
  guard: true
  # The previous value of replicas, for tools that render the chart without access to the cluster, such as Argo CD. Helm ignores it.
  from: 0

# RuntimeDefault usually blocks io_uring, and the broker then uses epoll.
seccompProfile:
  type: RuntimeDefault

# Whether user and group ids are left to the platform: true, false, or auto. Otherwise they are 1000. auto means true on OpenShift
# with the seccomp profile RuntimeDefault, which is what its restricted-v2 constraint requires.
platformAssignsIds: auto
# runAsUser, runAsGroup, fsGroup and supplementalGroups of all pods. An id that is set here applies on every platform.
securityContext: {}

# The service account of the brokers, for a workload identity.
serviceAccount:
  create: false
  # If empty, the name of the release with create, and otherwise the default of the namespace.
  name: ""
  annotations: {}

# Labels of all objects and pods, and of the brokers' pods only.
labels: {}
podLabels: {}
podAnnotations: {}
# Environment variables of the brokers, as in a container. In config, ${env:NAME} stands for one.
env: []
# Further volumes of the brokers' pods, as in a pod, and their mounts, as in a container. Jobs do not get them.
extraVolumes: []
#  - name: oidc
#    secret: {secretName: oidc, defaultMode: 0440}
extraVolumeMounts: []
#  - {name: oidc, mountPath: /etc/oidc, readOnly: true}
# Added to the rule that keeps the pods on different nodes. Jobs get only nodeAffinity.
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
clusterDomain: cluster.local
