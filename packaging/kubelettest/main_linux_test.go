// Package kubelettest runs the Helm chart and its manual under a real kubelet. "make chart" makes the
// cluster in a sandbox, and runs these tests on its node.
package kubelettest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
)

const (
	nodeAddress = "10.0.0.1"
	// patience is the limit of every wait for something that takes seconds.
	patience = 5 * time.Minute
)

var (
	work       = os.Getenv("HOME") // of the node
	repository string
)

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "kms" {
		fmt.Fprintln(os.Stderr, servePlugin(os.Args[1]))
		os.Exit(1)
	}
	flag.StringVar(&repository, "repository", "", "the root of the sources")
	flag.Parse()
	if repository == "" {
		fmt.Println(`"make chart-all" runs these tests.`)
		return
	}
	m.Run()
}

// connect returns a client of the cluster, with the certificate that scripts/kubelet/cluster.sh has written.
func connect() (typedcorev1.CoreV1Interface, error) {
	admin := filepath.Join(work, "../admin.pem")
	return typedcorev1.NewForConfig(&rest.Config{Host: "https://" + nodeAddress + ":6443", QPS: -1,
		TLSClientConfig: rest.TLSClientConfig{CAFile: work + "/kubernetes/pki/ca.crt", CertFile: admin, KeyFile: admin}})
}
