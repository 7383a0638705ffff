// Package embed replaces etcd's package of that name in Kubernetes' storage tests. It starts the
// binary in HOLDFAST_BINARY where etcd's package starts a server in the process.
//
// It has only the names that those tests use. So if a new version of the tests uses another
// setting, they do not compile, and the setting cannot be ignored by mistake.
package embed

import (
	"bufio"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

// Config has the settings of a member.
type Config struct {
	Name, Dir, InitialCluster             string
	ListenPeerUrls, AdvertisePeerUrls     []url.URL
	ListenClientUrls, AdvertiseClientUrls []url.URL
	ClientTLSInfo                         transport.TLSInfo
	QuotaBackendBytes                     int64
	WatchProgressNotifyInterval           time.Duration
	UnsafeNoFsync                         bool
	ZapLoggerBuilder                      any // not used: the error of a member has its log
}

// NewConfig returns the default settings.
func NewConfig() *Config { return &Config{Name: "default"} }

// NewZapLoggerBuilder returns a value for Config.ZapLoggerBuilder.
func NewZapLoggerBuilder(logger any) any { return logger }

// InitialClusterFromName returns the InitialCluster of a cluster with only this member.
func (c *Config) InitialClusterFromName(name string) string {
	return name + "=" + strings.Join(texts(c.AdvertisePeerUrls), ","+name+"=")
}

func (c *Config) flags() (flags []string) {
	for name, value := range map[string]any{
		"name":                           c.Name,
		"data-dir":                       c.Dir,
		"initial-cluster":                c.InitialCluster,
		"listen-peer-urls":               strings.Join(texts(c.ListenPeerUrls), ","),
		"initial-advertise-peer-urls":    strings.Join(texts(c.AdvertisePeerUrls), ","),
		"listen-client-urls":             strings.Join(texts(c.ListenClientUrls), ","),
		"advertise-client-urls":          strings.Join(texts(c.AdvertiseClientUrls), ","),
		"cert-file":                      c.ClientTLSInfo.CertFile,
		"key-file":                       c.ClientTLSInfo.KeyFile,
		"trusted-ca-file":                c.ClientTLSInfo.TrustedCAFile,
		"quota-backend-bytes":            c.QuotaBackendBytes,
		"watch-progress-notify-interval": c.WatchProgressNotifyInterval,
		"unsafe-no-fsync":                c.UnsafeNoFsync,
	} {
		flags = append(flags, fmt.Sprintf("--%s=%v", name, value))
	}
	return flags
}

func texts(urls []url.URL) (list []string) {
	for _, u := range urls {
		list = append(list, u.String())
	}
	return list
}

// Etcd is a running member.
type Etcd struct{ Server *Server }

// Server is the process of a member.
type Server struct {
	process    *os.Process
	clientURLs []string
	ready      chan struct{}
	ended      chan struct{}
	failure    chan error // closed when the process has ended
}

// StartEtcd starts a member, and waits until it is ready.
func StartEtcd(c *Config) (*Etcd, error) {
	cmd := exec.Command(os.Getenv("HOLDFAST_BINARY"), c.flags()...)
	// Holdfast would take HOLDFAST_BINARY for a setting.
	cmd.Env = []string{}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	output, err := cmd.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start HOLDFAST_BINARY: %w", err)
	}
	s := &Server{
		process: cmd.Process, clientURLs: texts(c.AdvertiseClientUrls),
		ready: make(chan struct{}), ended: make(chan struct{}), failure: make(chan error, 1),
	}
	go s.follow(cmd, bufio.NewReader(output))
	select {
	case <-s.ready:
		return &Etcd{s}, nil
	case <-s.ended:
		return nil, fmt.Errorf("the member ended before it was ready: %w", <-s.failure)
	}
}

// follow reads the log of the member until the process ends. Any end but that by Stop is a failure.
func (s *Server) follow(cmd *exec.Cmd, output *bufio.Reader) {
	var log strings.Builder
	for ready := false; ; {
		line, err := output.ReadString('\n')
		log.WriteString(line)
		if !ready && strings.Contains(line, "ready to serve client requests") {
			ready = true
			close(s.ready)
		}
		if err != nil {
			break
		}
	}
	err := cmd.Wait()
	if cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		s.failure <- fmt.Errorf("the member ended by itself (%v):\n%s", err, &log)
	}
	close(s.failure)
	close(s.ended)
}

// ReadyNotify returns a channel that is closed when the member serves clients.
func (s *Server) ReadyNotify() <-chan struct{} { return s.ready }

// Cluster returns the cluster, which has only this member.
func (s *Server) Cluster() *Server { return s }

// ClientURLs returns the URLs that the member advertises.
func (s *Server) ClientURLs() []string { return s.clientURLs }

// Stop kills the member, and waits for its end.
func (s *Server) Stop() {
	_ = s.process.Kill() // it fails only if the process has ended already
	<-s.ended
}

// Close is Stop.
func (e *Etcd) Close() { e.Server.Stop() }

// Err returns a channel that gets an error if the member ends by itself.
func (e *Etcd) Err() <-chan error { return e.Server.failure }
