// Package kubeobject makes keys and values like those of Kubernetes: leases, nodes, pods and events.
package kubeobject

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// A Kind is a type of objects that apiservers write constantly.
type Kind int

const (
	Lease Kind = iota
	Node
	Pod
	Event
	Kinds // number of kinds
)

// String returns the name of the kind.
func (k Kind) String() string { return [Kinds]string{"lease", "node", "pod", "event"}[k] }

// Prefix returns the common prefix of the keys of a kind.
func (k Kind) Prefix() string {
	return "/registry/" + [Kinds]string{"leases", "minions", "pods", "events"}[k] + "/"
}

// Key returns the key of the n-th object of a kind. Consecutive numbers have distant keys, like
// objects that are written one after the other.
func (k Kind) Key(n int) []byte {
	place := uint32(n) * 0x9e3779b1 // the factor is odd, so the results are unique
	switch k {
	case Lease, Node:
		between := ""
		if k == Lease {
			between = "kube-node-lease/"
		}
		return fmt.Appendf(nil, "%s%sworker-%08x.eu-west-1.compute.internal", k.Prefix(), between, place)
	case Pod:
		return fmt.Appendf(nil, "%steam-%04d/checkout-service-%03x-%08x", k.Prefix(), place>>22, place>>20&0xfff, place)
	default:
		return fmt.Appendf(nil, "%steam-%04d/checkout-service-%03x-%08x.17f3%012x", k.Prefix(), place>>22,
			place>>20&0xfff, place, n)
	}
}

// Value appends the value of an object at the time of a write.
func (k Kind) Value(b []byte, n int, now time.Duration) []byte {
	return objectTemplates[k].appendTo(b, uint64(n)<<2|uint64(k), now)
}

// Scramble replaces a value by random bytes, as an apiserver's encryption does. It keeps the time of the write.
func Scramble(value []byte) {
	for rest := value[len(stampMark)+stampDigits:]; len(rest) > 0; {
		rest = rest[copy(rest, binary.LittleEndian.AppendUint64(make([]byte, 0, 8), rand.Uint64())):]
	}
}

// ValueBytes returns the length of the values of a kind.
func (k Kind) ValueBytes() int { return len(objectTemplates[k].text) }

// objectTemplates have texts of real objects, with the lengths that are typical in large clusters.
var objectTemplates = [Kinds]*template{
	Lease: newTemplate(430, stamped+`coordination.k8s.io/v1 Lease worker-{0:8}.eu-west-1.compute.internal `+
		`kube-node-lease {1:8}-{2:4}-{3:4}-{4:4}-{5:12}
v1 Node worker-{0:8}.eu-west-1.compute.internal {6:8}-{7:4}-{8:4}-{9:4}-{10:12} holder worker-{0:8}.eu-west-1.compute.internal 40 {now:10}
kubelet Update coordination.k8s.io/v1 FieldsV1 {"f:metadata":{"f:ownerReferences":{"k:{\"uid\"}":{}}},"f:spec":{"f:holderIdentity":{},"f:renewTime":{}}}`),
	Node: newTemplate(10<<10, stamped+`v1 Node worker-{0:8}.eu-west-1.compute.internal {1:8}-{2:4}-{3:4}-{4:4}-{5:12}
beta.kubernetes.io/arch amd64 beta.kubernetes.io/instance-type m6i.4xlarge topology.kubernetes.io/region eu-west-1 topology.kubernetes.io/zone eu-west-1b
kubernetes.io/hostname worker-{0:8}.eu-west-1.compute.internal csi.volume.kubernetes.io/nodeid {"ebs.csi.aws.com":"i-{11:17}"}
podCIDR 100.64.{12:3}.0/24 providerID aws:///eu-west-1b/i-{11:17} cpu 16 memory 64412948Ki pods 110 ephemeral-storage 104845292Ki
`+manyTimes([]string{"MemoryPressure", "DiskPressure", "PIDPressure", "Ready"}, func(i int, name string) string {
		return name + ` False heartbeat {now:10} transition {13:10} KubeletHasSufficientMemory kubelet has enough of it
`
	})+`machineID {14:32} systemUUID {15:8}-{16:4}-{17:12} bootID {18:8}-{19:4}-{20:12} kernel 6.1.141-155.222.amzn2023.x86_64 containerd://1.7.27 v1.33.4
`+manyTimes(Workloads, func(i int, name string) string {
		// All nodes have the same images, so their digests compress well across objects, but not
		// within one.
		return fmt.Sprintf("registry.example.com/platform/%s@sha256:%s registry.example.com/platform/%s:v1.%d.%d %d\n", name, digest(i), name, i, i*7%10, 1<<20+i*7919)
	})+`kubelet Update v1 FieldsV1 {"f:status":{"f:conditions":{"k:{\"type\":\"Ready\"}":{"f:lastHeartbeatTime":{},"f:message":{},"f:reason":{},"f:status":{}}},"f:images":{}}}
`),
	Pod: newTemplate(10<<10, stamped+`v1 Pod checkout-service-{0:8} team {1:8}-{2:4}-{3:4}-{4:4}-{5:12}
app.kubernetes.io/name checkout-service pod-template-hash {6:10} ReplicaSet checkout-service-{6:10} {7:8}-{8:4}-{9:12}
serviceAccount checkout-service node worker-{10:8}.eu-west-1.compute.internal hostIP 10.{11:2}.{12:2} podIP 100.64.{13:2}.{14:2} startTime {now:10}
`+manyTimes(Workloads[:4], func(i int, name string) string {
		n := 20 + 3*i
		return fmt.Sprintf(`container %s registry.example.com/platform/%s:v1.%d.0 sha256:%s containerd://{%d:64} started {%d:10} ready
LOG_LEVEL info POD_NAME metadata.name POD_IP status.podIP OTEL_EXPORTER_OTLP_ENDPOINT http://collector.observability.svc:4317 %s_URL https://%s.platform.svc:8443/v2 GOMEMLIMIT limits.memory
cpu 250m memory 512Mi livenessProbe /healthz 8080 period 10 readinessProbe /readyz 8080 period 5 kube-api-access-{%d:5} /var/run/secrets/kubernetes.io/serviceaccount
`, name, name, i, digest(i), n, n+1, strings.ToUpper(name), name, n+2)
	})+manyTimes(Workloads[:4], func(i int, name string) string {
		return fmt.Sprintf(`{"k:{\"name\":\"%s\"}":{".":{},"f:env":{"k:{\"name\":\"LOG_LEVEL\"}":{".":{},"f:name":{},"f:value":{}},"k:{\"name\":\"POD_IP\"}":{".":{},"f:name":{},"f:valueFrom":{"f:fieldRef":{}}}},`+
			`"f:image":{},"f:imagePullPolicy":{},"f:livenessProbe":{".":{},"f:failureThreshold":{},"f:httpGet":{".":{},"f:path":{},"f:port":{},"f:scheme":{}},"f:periodSeconds":{}},"f:resources":{".":{},"f:limits":{".":{},"f:cpu":{}}}}}
`, name)
	})+manyTimes([]string{"PodScheduled", "Initialized", "ContainersReady", "Ready", "PodReadyToStartContainers"}, func(i int, name string) string {
		return name + ` True {now:10} {"k:{\"type\":\"` + name + `\"}":{".":{},"f:lastProbeTime":{},"f:lastTransitionTime":{},"f:status":{},"f:type":{}}}
`
	})+manyTimes(Workloads, func(i int, name string) string {
		return fmt.Sprintf("checksum/%s-config %s toleration node.kubernetes.io/%s NoExecute 300\n", name, digest(100+i), name)
	})),
	Event: newTemplate(950, stamped+`v1 Event checkout-service-{0:8}.17f3{1:12} team {2:8}-{3:4}-{4:4}-{5:4}-{6:12}
Pod checkout-service-{0:8} team {7:8}-{8:4}-{9:4}-{10:4}-{11:12} v1 {12:9} spec.containers{checkout-service}
Pulled Successfully pulled image "registry.example.com/platform/checkout-service:v1.4.0" in {13:3}ms ({13:3}ms including waiting). Image size: 73400320 bytes.
kubelet worker-{14:8}.eu-west-1.compute.internal first {now:10} last {now:10} 1 Normal
kubelet Update v1 FieldsV1 {"f:count":{},"f:firstTimestamp":{},"f:involvedObject":{},"f:lastTimestamp":{},"f:message":{},"f:reason":{},"f:reportingComponent":{},"f:reportingInstance":{},"f:source":{"f:component":{},"f:host":{}},"f:type":{}}
`),
}

// Workloads are the names of the workloads in the cluster.
var Workloads = []string{
	"checkout", "gateway", "logshipper", "metrics", "payments", "inventory", "search", "sessions", "mailer", "scheduler", "ledger", "catalog",
	"pricing", "recommender", "thumbnails", "webhooks", "audit", "identity", "exports", "reports", "notifier", "geocoder", "fraud", "shipping",
	"returns", "reviews", "uploads", "translations", "campaigns", "loyalty", "invoices", "taxes",
}

// digest returns the digest of an image or a file. It is the same in all objects.
func digest(i int) string {
	b := make([]byte, 64)
	Hexadecimal(b, uint64(i), 1)
	return string(b)
}

// manyTimes returns the concatenation of a text for each name.
func manyTimes(names []string, of func(i int, name string) string) string {
	var parts []string
	for i, name := range names {
		parts = append(parts, of(i, name))
	}
	return strings.Join(parts, "")
}

// EndOf returns the range end for a prefix that ends with a slash.
func EndOf(prefix string) string { return strings.TrimSuffix(prefix, "/") + "0" }
