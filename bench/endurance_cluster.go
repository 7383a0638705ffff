package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/kubeobject"
)

// enduranceRetention replaces the hour of history that install.md recommends.
const enduranceRetention = "5s"

// A deployment is the cluster of an endurance run, in a network of its own.
type deployment struct {
	*cluster
	dir      string
	binary   string // of Holdfast; empty for etcd
	network  *network
	identity *identity // names the user bench, who has the role root

	mu struct {
		sync.Mutex                   // held while a member's process is read or replaced
		stopped    [clusterSize]bool // on purpose
	}
}

// deploy starts a cluster with certificates and passwords. Its first member leads.
func deploy(ctx context.Context, s system, dir string) (_ *deployment, err error) {
	d := &deployment{dir: dir}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	if d.network, err = newNetwork(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			d.close()
		}
	}()
	configure := d.configureEtcd
	if s.ours {
		configure = d.configureHoldfast
	}
	if err := configure(&s); err != nil {
		return nil, err
	}
	d.identity.mutual = true
	t := &trial{dir: dir, system: s, identity: d.identity, network: d.network, heldCalls: syncCalls}
	if d.cluster, err = t.startCluster(ctx); err != nil {
		return nil, err
	}
	return d, errors.Join(d.addUsers(ctx), d.leaderFirst(ctx))
}

// close ends the members, and removes their data but not their logs.
func (d *deployment) close() {
	if d.cluster != nil {
		d.kill()
	}
	_ = os.RemoveAll(d.path("backups"))
	_ = d.network.namespace.Close()
}

func (d *deployment) path(name string) string { return filepath.Join(d.dir, name) }

// configureHoldfast follows docs/operations/install.md, with encryption and shorter periods.
func (d *deployment) configureHoldfast(s *system) error {
	d.binary = s.command(place{})[0]
	s.command = func(p place) []string {
		return []string{d.binary, "serve", "--name", p.name, "--data-dir", p.dir, "--peers", p.cluster,
			"--listen-client-urls", p.url(), "--advertise-client-urls", p.url(),
			"--secret-file", d.path("secret"), "--encryption-key", d.path("key"),
			"--auto-compaction-retention", enduranceRetention, "--scrub-interval", "1m"}
	}
	for _, args := range [][]string{
		{"secret", "new", d.path("secret")},
		{"key", "new", d.path("key")},
		{"certificate", "issue", "bench", "--secret-file", d.path("secret"), "--dir", d.dir},
	} {
		if err := d.network.run(d.binary, args...); err != nil {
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
	d.identity = &identity{client: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}}}
	return err
}

// configureEtcd gives etcd certificates and the same retention. It has neither encryption nor scrubs.
func (d *deployment) configureEtcd(s *system) (err error) {
	command := s.command
	s.command = func(p place) []string {
		return append([]string{"env", etcdRetentionVariable + "=" + enduranceRetention}, command(p)...)
	}
	d.identity, err = newIdentity(d.dir)
	return err
}

// addUsers enables authentication. Each user's password is its name. The user app may use all keys below "/".
func (d *deployment) addUsers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c, err := d.connect(ctx, "", d.members[0])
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
func (d *deployment) connect(ctx context.Context, user string, members ...*server) (*clientv3.Client, error) {
	config := clientv3.Config{Context: ctx, Logger: zap.NewNop(), TLS: d.identity.client, Username: user,
		Password:    user,
		DialTimeout: time.Minute, DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 5 * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(d.network.dial)}}
	for _, v := range members {
		config.Endpoints = append(config.Endpoints, v.url())
	}
	return clientv3.New(config)
}

// backUp runs the periodic backup of install.md. etcd gets none.
func (d *deployment) backUp() error {
	if d.binary == "" {
		return nil
	}
	return d.network.run(d.binary, "backup", d.path("backups"), "--full-every=3m", "--keep=2", "--command-timeout=2m",
		"--endpoints", d.members[0].url(), "--secret-file", d.path("secret"), "--encryption-key", d.path("key"))
}
