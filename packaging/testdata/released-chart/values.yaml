# Members: 1, 3, 5 or 7 for a new cluster. docs/operations/kubernetes.md says how to add one to a
# cluster that runs.
replicas: 3
# new for a new cluster; existing once pods join a cluster that runs. Members that have data ignore
# it.
clusterState: new

image:
  repository: holdfast
  tag: latest
  pullPolicy: IfNotPresent

# More settings of the members, by the names of docs/configuration.md, as texts:
# auto-compaction-retention: "1h"
settings: {}

# Clients and members speak TLS, and members prove who they are. Choose before the first
# installation: the members of a cluster know each other by their URLs.
tls:
  enabled: true
  # An existing Secret with ca.crt, tls.crt and tls.key, as cert-manager makes it. Without it the
  # first installation makes one, RELEASE-tls, which upgrades keep.
  secret: ""
  # Whether clients need a certificate of that authority too.
  clientCertificates: false

storage:
  size: 8Gi
  # The cluster's default without it.
  className: ""

resources: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""

# Lets one member at a time be evicted.
disruptionBudget: true

# For the Prometheus operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

# Runs "holdfast backup" into a volume of its own.
backup:
  enabled: false
  schedule: "17 * * * *"
  # How often everything is saved instead of the changes, and how many of these are kept with their
  # changes.
  fullEvery: 24h
  keep: 7
  size: 16Gi
  className: ""
  # A Secret whose key "user" holds name:password, for a cluster with authentication.
  userSecret: ""
