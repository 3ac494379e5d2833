# Requires three machines for the three replicas of each shard, and spreads them over zones. By default, the chart only
# prefers different machines. These values also convert a release that keeps one copy.
# See docs/how-to/run-on-kubernetes.md.

replication:
  factor: 3

etcd:
  replicas: 3

nodes:
  # Set this to "" if you may not create ClusterRoles.
  zoneLabel: topology.kubernetes.io/zone

topologySpread:
  # The first three nodes never share a machine, and neither do the etcd members or the routers.
  - topologyKey: kubernetes.io/hostname
    maxSkew: 1
    minDomains: 3
    nodeTaintsPolicy: Honor
    whenUnsatisfiable: DoNotSchedule
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
