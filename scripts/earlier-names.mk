# Earlier names of the long suites. They keep working, but no list shows them.
apisim: api-simulation
browse: browse-latency
careless: overload
console: console-latency
crash: disk-faults
damage: archive-damage
etcd: etcd-e2e
etcds: etcd-migration
faults: planted-bugs
healing: self-healing
kube: kube-load
kubelet: kubeadm chart
kubestorage: kube-storage
matrix: client-faults
memory: low-memory
robustness: etcd-robustness
sim: simulation
tabs: console-overhead
