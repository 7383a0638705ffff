package packaging

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// This file starts the doors whose members run in containers. A container is a machine of its own, whose volume
// /data is at /var/lib/data. A published port is a TCP proxy on the machine dockerHost.

const dockerHost = "10.0.1.1"

func containerAt(number int) string { return fmt.Sprintf("10.0.0.%d", number+1) }

// container gives a machine the scripts for a command line of holdfast. Members with --initial-cluster are each
// restored, with their own flags.
func container(address string, variables, args []string) string {
	run := "mkdir -p /var/lib/data\nexec env " + quote(variables...) + " holdfast "
	line := strings.ReplaceAll(quote(args...), "=/data/", "=/var/lib/data/")
	identity := regexp.MustCompile(
		`'--(data-dir|name|initial-cluster|initial-cluster-token|initial-advertise-peer-urls)=[^']*'`)
	return script(address, "member", run+line) + script(address, "client", run+`"$@"`) +
		script(address, "restore", restoreEarly+" "+strings.Join(identity.FindAllString(line, -1), " "))
}

// hosts lets the first containers find each other by names.
func hosts(names ...string) (commands string) {
	for i := range names {
		for j, name := range names {
			commands += on(containerAt(i), "echo "+containerAt(j)+" "+name+" >>/etc/hosts")
		}
	}
	return commands
}

// publish does what Docker's -p does for the first container, and sets the variables of doors.sh.
func publish(ports, members string) string {
	parts := strings.Split("0.0.0.0:"+ports, ":")
	host, port, target := parts[len(parts)-3], parts[len(parts)-2], parts[len(parts)-1]
	return on(dockerHost, fmt.Sprintf(`command holdfast gateway start --listen-addr=%s:%s --endpoints=%s:%s \
	--retry-delay=10ms >gateway.log 2>&1 </dev/null &
await sh -c 'ss -ltn | grep :%[2]s'`, host, port, containerAt(0), target)) +
		fmt.Sprintf("members=%s outside=%s:%s inside=%s browser=%[2]s page_at=127.0.0.1:%[3]s\n",
			quote(members), dockerHost, port, containerAt(0))
}

// stage returns the variables and the command of a stage of the Dockerfile. PATH stays the test's.
func stage(t *testing.T, from string) (variables, command []string) {
	text := find(t, `(?s)\n`+from+`\n(.*?\nCMD [^\n]*)`, read(t, "Dockerfile"))
	for _, found := range regexp.MustCompile(`(?m)^ENV (HOLDFAST.*)$`).FindAllStringSubmatch(text, -1) {
		variables = append(variables, found[1])
	}
	if err := json.Unmarshal([]byte(find(t, `CMD (.*)`, text)), &command); err != nil {
		t.Fatal(err)
	}
	return variables, command
}

// image runs the image as "docker run" in a file does.
func image(file string, withSecret bool) func(*testing.T) string {
	return func(t *testing.T) string {
		variables, args := stage(t, "FROM scratch")
		commands := publish(find(t, `docker run -p (\S+)`, read(t, file)), firstMachine)
		if withSecret {
			variables = append(variables, "HOLDFAST_SECRET_FILE=secret")
			commands += on(firstMachine, "holdfast secret new secret")
		}
		return commands + container(firstMachine, variables, args) + "start_members"
	}
}

func etcdImage(t *testing.T) string {
	variables, command := stage(t, "FROM scratch AS etcd")
	run := "env " + quote(variables...) + " $TOP/names/" + filepath.Base(command[0]) + " " + quote(command[1:]...)
	return binaryNamed(run, "default.etcd")(t)
}

func compose(t *testing.T) string {
	var file struct {
		Services map[string]struct {
			Command string
			Ports   []string
		}
	}
	if err := yaml.Unmarshal([]byte(read(t, "compose.yaml")), &file); err != nil {
		t.Fatal(err)
	}
	variables, _ := stage(t, "FROM scratch")
	names := slices.Sorted(maps.Keys(file.Services))
	commands := hosts(names...) + publish(file.Services[names[0]].Ports[0], threeMachines)
	for i, name := range names {
		service := file.Services[name]
		commands += container(containerAt(i), variables, strings.Fields(service.Command))
		for _, ports := range service.Ports {
			if !strings.HasPrefix(ports, "127.0.0.1:") {
				t.Errorf("%s publishes %s for other machines", name, ports)
			}
		}
	}
	return commands + "start_members"
}

// release is what Kubernetes has of an installation.
type release struct {
	pod    corev1.PodSpec
	files  map[string]map[string][]byte // of the Secrets and ConfigMaps, by their names
	policy *networkingv1.NetworkPolicy
}

func parseRelease(t *testing.T, text string) (r release) {
	r.files = map[string]map[string][]byte{}
	for document := range strings.SplitSeq(text, "\n---\n") {
		into := func(object any) {
			if err := yaml.Unmarshal([]byte(document), object); err != nil {
				t.Fatal(err)
			}
		}
		var object metav1.PartialObjectMetadata
		switch into(&object); object.Kind {
		case "StatefulSet":
			var set appsv1.StatefulSet
			into(&set)
			r.pod = set.Spec.Template.Spec
		case "NetworkPolicy":
			into(&r.policy)
		case "Secret":
			var secret corev1.Secret
			into(&secret)
			r.files[object.Name] = secret.Data
		case "ConfigMap":
			var config corev1.ConfigMap
			into(&config)
			r.files[object.Name] = map[string][]byte{}
			for name, content := range config.Data {
				r.files[object.Name][name] = []byte(content)
			}
		}
	}
	return r
}

// mount writes the files of the pod's volumes, and returns what leads the pod's paths to them.
func (r release) mount(t *testing.T) *strings.Replacer {
	var paths []string
	for _, m := range r.pod.Containers[0].VolumeMounts {
		i := slices.IndexFunc(r.pod.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name })
		if i < 0 { // the claim
			continue
		}
		var source string
		if v := r.pod.Volumes[i]; v.Secret != nil {
			source = v.Secret.SecretName
		} else {
			source = v.ConfigMap.Name
		}
		dir := t.TempDir()
		for name, content := range r.files[source] {
			if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		paths = append(paths, "="+m.MountPath+"/", "="+dir+"/")
	}
	return strings.NewReplacer(paths...)
}

// pods prepares three pods as a kubelet does. The stranger is a pod of another namespace without labels.
func (r release) pods(t *testing.T) string {
	commands := hosts("holdfast-0.holdfast-members", "holdfast-1.holdfast-members", "holdfast-2.holdfast-members") +
		machines(threeMachines, "2379") + "inside=" + firstMachine + "\n"
	if r.policy != nil && !admitsOtherNamespaces(r.policy, 2379) && !admitsOtherNamespaces(r.policy, 2380) {
		commands += "outside=\n"
	}
	paths, c := r.mount(t), r.pod.Containers[0]
	for i := range 3 {
		fields := map[string]string{"metadata.name": fmt.Sprint("holdfast-", i), "metadata.namespace": "default"}
		variables, _ := stage(t, "FROM scratch")
		line := strings.Join(c.Args, "\n")
		for _, v := range c.Env {
			if from := v.ValueFrom; from != nil && from.FieldRef != nil {
				v.Value = fields[from.FieldRef.FieldPath]
			} else if from != nil {
				v.Value = string(r.files[from.ConfigMapKeyRef.Name][from.ConfigMapKeyRef.Key])
			}
			variables = append(variables, paths.Replace(v.Name+"="+v.Value))
			line = strings.ReplaceAll(line, "$("+v.Name+")", v.Value)
		}
		commands += container(containerAt(i), variables, strings.Split(paths.Replace(line), "\n"))
	}
	return commands
}

// admitsOtherNamespaces reports whether a policy lets pods of a namespace without labels reach a port of the members.
func admitsOtherNamespaces(policy *networkingv1.NetworkPolicy, port int) bool {
	hasPort := func(p networkingv1.NetworkPolicyPort) bool { return p.Port == nil || p.Port.IntValue() == port }
	isWide := func(p networkingv1.NetworkPolicyPeer) bool {
		return p.IPBlock != nil || p.NamespaceSelector != nil && len(p.NamespaceSelector.MatchLabels) == 0
	}
	admits := func(rule networkingv1.NetworkPolicyIngressRule) bool {
		return (len(rule.Ports) == 0 || slices.ContainsFunc(rule.Ports, hasPort)) &&
			(len(rule.From) == 0 || slices.ContainsFunc(rule.From, isWide))
	}
	return policy.Spec.PodSelector.MatchLabels["app"] != "holdfast" || slices.ContainsFunc(policy.Spec.Ingress, admits)
}

func manifest(t *testing.T) string {
	return parseRelease(t, read(t, "kubernetes/statefulset.yaml")).pods(t) + "start_members"
}

// chart installs the chart with its defaults, or with a Secret whose CAs also sign the certificates of clients.
func chart(ownSecret bool) func(*testing.T) string {
	return func(t *testing.T) string {
		files, err := render(nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		if ownSecret {
			files["statefulset.yaml"] = mustRender(t, "", nil)["statefulset.yaml"]
		}
		r := parseRelease(t, files["statefulset.yaml"]+"\n---\n"+files["members.yaml"]+"\n---\n"+files["tls.yaml"])
		r.files["own"] = maps.Clone(r.files["holdfast-tls"])
		r.files["own"]["ca.crt"] = r.files["holdfast-clients-ca"]["trusted.crt"]
		return r.install(t, find(t, `secretName: ([\w-]+)`, files["NOTES.txt"]))
	}
}

// install starts the chart's pods, and restores as its Job does. A client's Secret must open only the client port.
func (r release) install(t *testing.T, clientSecret string) string {
	files := mustRender(t, "restore: {from: /mnt/backup/early}", nil)
	job := decode(t, map[string]string{"restore.yaml": files["restore.yaml"]})
	restore := strings.ReplaceAll(quote(job.pods[0].Spec.Containers[0].Args...), "=/data/", "=/var/lib/data/")
	commands := r.pods(t) + script(containerAt(0), "restore", "holdfast "+restore) +
		script(containerAt(1), "restore", "") + script(containerAt(2), "restore", "") + "start_members\n"
	for name, content := range r.files[clientSecret] {
		commands += script(containerAt(1), name, string(content))
	}
	return commands + on(containerAt(1), `at=https://holdfast-0.holdfast-members
await holdfast put a b --endpoints=$at:2379 --cacert=ca.crt --cert=tls.crt --key=tls.key --command-timeout=2s
if curl -fsk $at:2380/members --cert tls.crt --key tls.key; then exit 1; fi`)
}

// kubeadm runs the example on three nodes, after the step of the manual that removes --follow.
func kubeadm(t *testing.T) string {
	var pod corev1.Pod
	if err := yaml.Unmarshal([]byte(read(t, "../examples/kubeadm/holdfast.yaml")), &pod); err != nil {
		t.Fatal(err)
	}
	const pki = "/etc/kubernetes/pki/etcd"
	commands := machines(threeMachines, "2479") +
		"(cd /mnt && own_certificates 127.0.0.1,IP:10.0.0.1,IP:10.0.0.2,IP:10.0.0.3)\n"
	variables := []string{"HOLDFASTCTL_ENDPOINTS=https://127.0.0.1:2479", "HOLDFASTCTL_CACERT=/mnt/ca.crt",
		"HOLDFASTCTL_CERT=/mnt/member.crt", "HOLDFASTCTL_KEY=/mnt/member.key"}
	for i := range 3 {
		own := strings.NewReplacer("node-1", fmt.Sprint("node-", i+1), firstMachine, containerAt(i),
			"=/var/lib/holdfast", "=/data/member")
		var args []string
		for _, arg := range pod.Spec.Containers[0].Command[1:] {
			if strings.HasPrefix(arg, "--initial-cluster=") {
				args = append(args, arg)
			} else if !strings.HasPrefix(arg, "--follow") {
				args = append(args, own.Replace(arg))
			}
		}
		commands += container(containerAt(i), variables, args) + on(containerAt(i),
			"mkdir -p "+pki+"\ncp /mnt/ca.crt "+pki+
				"\nfor file in {server,peer}.{crt,key}; do cp /mnt/member.${file#*.} "+pki+"/$file; done")
	}
	return commands + "start_members"
}
