// Package charttest runs the Helm chart with the real helm, kubectl, kube-apiserver and
// kube-controller-manager. A stand-in for scheduler, kubelet, volumes and DNS starts the pods'
// commands as processes. Everything runs in namespaces of its own, and ends with the test.
//
// scripts/kubernetes.sh installs the programs. "make chart" also runs the long tests.
package charttest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
)

const (
	// workVariable is set in the process that has namespaces of its own. It names its directory.
	workVariable = "TEST_CHART_WORK"
	// nodeAddress is the address of the node in the pods' network.
	nodeAddress = "10.0.0.1"
	apiserver   = "https://127.0.0.1:6443"
	token       = "test"
	// patience is the limit of every wait for something that takes seconds.
	patience = 3 * time.Minute
)

var (
	work       = os.Getenv(workVariable)
	repository string
	// missing says why the tests cannot run here, or is empty.
	missing string
)

func TestMain(m *testing.M) {
	switch {
	case os.Getenv(containerVariable) != "":
		fmt.Fprintln(os.Stderr, "the container does not start:", enterContainer())
		os.Exit(128)
	case filepath.Base(os.Args[0]) == "kms":
		fmt.Fprintln(os.Stderr, servePlugin(os.Args[1]))
		os.Exit(1)
	}
	flag.Parse()
	repository, _ = filepath.Abs("../..")
	if work == "" {
		var err error
		if missing, err = runInNamespaces(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		} else if missing == "" {
			return
		}
	}
	m.Run()
}

// runInNamespaces runs this program again with mounts, processes and a network of its own, or says
// what is missing for that.
func runInNamespaces() (missing string, err error) {
	if testing.Short() {
		return "it starts Kubernetes", nil
	}
	if os.Geteuid() != 0 {
		return "only root can make the namespaces of pods", nil
	}
	dir, err := os.MkdirTemp("", "holdfast-chart-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	tools := os.Getenv("KUBERNETES")
	if tools == "" {
		tools = filepath.Join(repository, "bin/kubernetes/bin")
	}
	if err := os.Setenv("PATH", strings.Join([]string{dir, tools, os.Getenv("PATH")}, ":")); err != nil {
		return "", err
	}
	for _, program := range []string{"helm", "kubectl", "kube-apiserver", "kube-controller-manager", "ip"} {
		if _, err := exec.LookPath(program); err != nil {
			return program + " is missing; scripts/kubernetes.sh installs it", nil
		}
	}
	build := exec.Command("go", "-C", repository, "build", "-ldflags=-s -w", "-o", filepath.Join(dir, "holdfast"), "./cmd/holdfast")
	if binary := os.Getenv("HOLDFAST_BINARY"); binary != "" {
		build = exec.Command("install", binary, filepath.Join(dir, "holdfast"))
	}
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w\n%s", err, out)
	}
	// The tests mostly wait, so more of them run at a time than there are processors.
	again := exec.Command(os.Args[0], append([]string{"-test.parallel=4"}, os.Args[1:]...)...)
	again.Env = append(os.Environ(), workVariable+"="+dir)
	again.Stdout, again.Stderr = os.Stdout, os.Stderr
	again.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if err = again.Run(); errors.Is(err, syscall.EPERM) {
		return "this machine lets nobody make namespaces", nil
	}
	return "", err
}

// controlPlane starts the pods' network and Kubernetes, which all tests share, and returns a client.
var controlPlane = sync.OnceValues(func() (typedcorev1.CoreV1Interface, error) {
	dir := filepath.Join(work, "kubernetes")
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(
		unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""),
		unix.Mount("proc", "/proc", "proc", 0, ""),
		unix.Mount("tmpfs", "/run", "tmpfs", 0, ""), // for "ip netns"
		os.Mkdir(dir, 0o700),
		unix.Mount("tmpfs", dir, "tmpfs", 0, ""),
		os.WriteFile(dir+"/accounts.key", pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), 0o600),
		os.WriteFile(dir+"/tokens", []byte(token+",admin,admin,system:masters\n"), 0o600),
		writeKubeconfig(dir+"/kubeconfig", "default"),
		ip("", "link set lo up", "link add pods address 02:00:00:00:00:01 type bridge", "address add "+nodeAddress+"/16 dev pods", "link set pods up"),
	); err != nil {
		return nil, err
	}
	start := func(command string) error {
		words := strings.Fields(command)
		log, err := os.Create(filepath.Join(dir, words[0]+".log"))
		if err != nil {
			return err
		}
		defer log.Close()
		c := exec.Command(words[0], words[1:]...)
		c.Dir, c.Stdout, c.Stderr = dir, log, log
		return c.Start()
	}
	if err := errors.Join(start("holdfast serve"), start(`kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=. --token-auth-file=tokens
		--bind-address=127.0.0.1 --advertise-address=`+nodeAddress+` --service-cluster-ip-range=10.1.0.0/16 --enable-priority-and-fairness=false
		--service-account-issuer=test --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key`)); err != nil {
		return nil, err
	}
	for deadline := time.Now().Add(patience); ; {
		api, err := typedcorev1.NewForConfig(&rest.Config{Host: apiserver, BearerToken: token, QPS: -1, Timeout: time.Minute,
			ContentConfig:   rest.ContentConfig{ContentType: "application/vnd.kubernetes.protobuf"},
			TLSClientConfig: rest.TLSClientConfig{CAFile: dir + "/apiserver.crt"}})
		if err == nil {
			err = api.RESTClient().Get().AbsPath("/readyz").Do(background).Error()
		}
		if err == nil {
			class := exec.Command("kubectl", "--kubeconfig=kubeconfig", "--cache-dir=cache", "create", "--validate=false", "--filename=-")
			class.Dir, class.Stdin = dir, strings.NewReader(storageClass)
			if out, err := class.CombinedOutput(); err != nil {
				return nil, fmt.Errorf("%w\n%s", err, out)
			}
			return api, start(`kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 --kube-api-qps=200 --kube-api-burst=200
				--controllers=statefulset,job,garbagecollector,pvc-protection,serviceaccount,disruption`)
		}
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("kube-apiserver is not ready: %w\n%s", err, tail(dir+"/kube-apiserver.log"))
		}
		time.Sleep(300 * time.Millisecond)
	}
})

const storageClass = `
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: standard, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: example.com/test
allowVolumeExpansion: true
`

func writeKubeconfig(path, namespace string) error {
	return os.WriteFile(path, fmt.Appendf(nil, `
apiVersion: v1
kind: Config
current-context: test
clusters: [{name: test, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test, namespace: %q}}]
`, apiserver, filepath.Join(work, "kubernetes/apiserver.crt"), token, namespace), 0o600)
}

// ip runs commands of ip(8) in a network namespace, or in the node's if its name is empty.
func ip(namespace string, commands ...string) error {
	c := exec.Command("ip", "-batch", "-")
	if namespace != "" {
		c = exec.Command("ip", "-netns", namespace, "-batch", "-")
	}
	c.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %q: %w\n%s", commands, err, out)
	}
	return nil
}

// tail returns the last lines of a log.
func tail(path string) string {
	text, _ := os.ReadFile(path)
	lines := strings.SplitAfter(string(text), "\n")
	return strings.Join(lines[max(0, len(lines)-25):], "")
}
