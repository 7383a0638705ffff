package systems

import (
	"fmt"
	"net/url"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/embed"

	"holdfast/internal/testkit/launch"
)

// etcdCommand turns this program into an etcd server. Its arguments are the data directory, the
// client URL, the peer URL, the name, the initial cluster and its state, as in etcd's flags. With
// TLS for clients, the files of a certificate and its key follow. If the peer URL has TLS too,
// clients and members must show that certificate.
const etcdCommand = "serve-etcd"

// etcdQuota is the only setting that differs from etcd's defaults, because the large stores would
// exceed the default quota.
const etcdQuota = 64 << 30

// EtcdRetentionVariable names the environment variable with the period of automatic compactions, if there are any.
const EtcdRetentionVariable = "BENCH_ETCD_RETENTION"

// BcryptCostVariable sets the cost of a login for the members of all systems.
const BcryptCostVariable = "ETCD_BCRYPT_COST"

// Etcd returns etcd. The program must call ServeEtcdIfAsked at its start.
func Etcd(name string) (System, error) {
	return Self(name, func(m *launch.Member) []string {
		return []string{etcdCommand, m.Dir, m.ClientURL(), m.PeerURL(), m.Name, m.InitialCluster, m.State}
	})
}

// ServeEtcdIfAsked does not return if the arguments make this program an etcd server.
func ServeEtcdIfAsked() {
	if len(os.Args) > 1 && os.Args[1] == etcdCommand {
		os.Exit(serveEtcd(os.Args[2:]))
	}
}

func serveEtcd(args []string) int {
	if len(args) != 6 && len(args) != 8 {
		fmt.Fprintf(os.Stderr, "%s takes a data directory, a client URL, a peer URL, a name, the initial cluster and its state, and perhaps a certificate and its key\n", etcdCommand)
		return 2
	}
	c := embed.NewConfig()
	if cost, err := strconv.ParseUint(os.Getenv(BcryptCostVariable), 10, 8); err == nil {
		c.BcryptCost = uint(cost)
	}
	client, err := url.Parse(args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	peer, err := url.Parse(args[2])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	c.Dir, c.Name, c.InitialCluster, c.ClusterState = args[0], args[3], args[4], args[5]
	c.ListenClientUrls, c.AdvertiseClientUrls = []url.URL{*client}, []url.URL{*client}
	members, err := types.NewURLsMap(c.InitialCluster)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	c.ListenPeerUrls, c.AdvertisePeerUrls = []url.URL{*peer}, members[c.Name]
	if len(args) == 8 {
		c.ClientTLSInfo.CertFile, c.ClientTLSInfo.KeyFile = args[6], args[7]
	}
	if peer.Scheme == "https" {
		c.ClientTLSInfo.ClientCertAuth, c.ClientTLSInfo.TrustedCAFile = true, c.ClientTLSInfo.CertFile
		c.PeerTLSInfo = c.ClientTLSInfo
	}
	c.QuotaBackendBytes = etcdQuota
	if retention := os.Getenv(EtcdRetentionVariable); retention != "" {
		c.AutoCompactionMode, c.AutoCompactionRetention = embed.CompactorModePeriodic, retention
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	e, err := embed.StartEtcd(c)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer e.Close()
	select {
	case <-signals:
		return 0
	case err := <-e.Err():
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
}
