package endurance

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/kubeobject"
	"holdfast/bench/systems"
	"holdfast/internal/testkit/launch"
)

// enduranceRetention replaces the hour of history that install.md recommends.
const enduranceRetention = "5s"

// A deployment is the cluster of an endurance run, in a network of its own.
type deployment struct {
	*launch.Cluster
	dir      string
	binary   string      // of Holdfast; empty for etcd
	identity *launch.TLS // names the user bench, who has the role root

	mu struct {
		sync.Mutex                           // held while a member's process is read or replaced
		stopped    [systems.ClusterSize]bool // on purpose
	}
}

// deploy starts a cluster with certificates and passwords. Its first member leads.
func deploy(ctx context.Context, s systems.System, dir string) (_ *deployment, err error) {
	d := &deployment{dir: dir}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			d.close()
		}
	}()
	configure := d.configureEtcd
	if s.Ours {
		configure = d.configureHoldfast
	}
	if err := configure(&s); err != nil {
		return nil, err
	}
	d.identity.Mutual = true
	config := launch.Config{Server: s.Server, Size: systems.ClusterSize, Dir: dir, TLS: d.identity,
		Faults: enduranceFaults}
	if d.Cluster, err = launch.StartCluster(ctx, config); err != nil {
		return nil, err
	}
	return d, errors.Join(d.addUsers(ctx), d.LeaderFirst(ctx))
}

// close ends the members, and removes their data but not their logs.
func (d *deployment) close() {
	if d.Cluster != nil {
		d.Close()
	}
	_ = os.RemoveAll(d.path("backups"))
}

func (d *deployment) path(name string) string { return filepath.Join(d.dir, name) }

// configureHoldfast follows docs/operations/install.md, with encryption and shorter periods.
func (d *deployment) configureHoldfast(s *systems.System) error {
	d.binary = s.Binary
	s.Command = func(p *launch.Member) []string {
		return []string{d.binary, "serve", "--name", p.Name, "--data-dir", p.Dir, "--peers", p.InitialCluster,
			"--listen-client-urls", p.ClientURL(), "--advertise-client-urls", p.ClientURL(),
			"--secret-file", d.path("secret"), "--encryption-key", d.path("key"),
			"--auto-compaction-retention", enduranceRetention, "--scrub-interval", "1m"}
	}
	var machine *launch.Network // the cluster has no network yet
	for _, args := range [][]string{
		{"secret", "new", d.path("secret")},
		{"key", "new", d.path("key")},
		{"certificate", "issue", "bench", "--secret-file", d.path("secret"), "--dir", d.dir},
	} {
		if err := machine.Run(d.binary, args...); err != nil {
			return err
		}
	}
	certificate, err := tls.LoadX509KeyPair(d.path("bench.crt"), d.path("bench.key"))
	if err != nil {
		return err
	}
	authority, err := os.ReadFile(d.path("ca.crt"))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	d.identity = &launch.TLS{Client: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}}}
	return err
}

// configureEtcd gives etcd certificates and the same retention. It has neither encryption nor scrubs.
func (d *deployment) configureEtcd(s *systems.System) (err error) {
	*s = s.WithVariable(systems.EtcdRetentionVariable, enduranceRetention)
	d.identity, err = launch.NewTLS(d.dir)
	return err
}

// addUsers enables authentication. Each user's password is its name. The user app may use all keys below "/".
func (d *deployment) addUsers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c, err := d.connect(ctx, "", d.Members[0])
	if err != nil {
		return err
	}
	defer c.Close()
	step := func(_ any, failure error) { err = errors.Join(err, failure) }
	step(c.RoleAdd(ctx, "root"))
	step(c.RoleAdd(ctx, "app"))
	step(c.RoleGrantPermission(ctx, "app", "/", kubeobject.EndOf("/"), clientv3.PermissionType(clientv3.PermReadWrite)))
	for user, role := range map[string]string{"root": "root", "bench": "root", "app": "app"} {
		step(c.UserAdd(ctx, user, user))
		step(c.UserGrantRole(ctx, user, role))
	}
	step(c.AuthEnable(ctx))
	return err
}

// connect returns a client of some members that logs in as user. If user is empty, the certificate names the user.
func (d *deployment) connect(ctx context.Context, user string, members ...*launch.Member) (*clientv3.Client, error) {
	config := d.ClientConfig(members...)
	config.Context, config.Username, config.Password = ctx, user, user
	config.DialTimeout = time.Minute
	config.DialKeepAliveTime = 10 * time.Second
	config.DialKeepAliveTimeout = 5 * time.Second
	return clientv3.New(config)
}

// backUp runs the periodic backup of install.md. etcd gets none.
func (d *deployment) backUp() error {
	if d.binary == "" {
		return nil
	}
	return d.Network.Run(d.binary, "backup", d.path("backups"), "--full-every=3m", "--keep=2", "--command-timeout=2m",
		"--endpoints", d.Members[0].ClientURL(), "--secret-file", d.path("secret"), "--encryption-key", d.path("key"))
}
