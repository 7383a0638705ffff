package etcdcopy

import (
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"holdfast/internal/feature/migrate/source"
	"holdfast/internal/lib/tlsconf"
)

// NewSource returns the cluster that the client's settings name. Each member gets a client of its own,
// because answers of several members cannot be compared.
func NewSource(spec clientv3.ConfigSpec, logger *zap.Logger) (*source.Source, error) {
	o := source.Options{FS: vfs.Default, Logger: logger, Insecure: true} // clients may use any connection
	given := map[string]string{}
	for _, endpoint := range spec.Endpoints {
		text := endpoint
		if !strings.Contains(text, "://") {
			text = "http://" + text
		}
		u, err := url.Parse(text)
		if err != nil || u.Host == "" {
			return nil, fmt.Errorf("--endpoints has %q, which is neither host:port nor a URL", endpoint)
		}
		o.Endpoints = append(o.Endpoints, *u)
		given[u.String()] = endpoint
	}
	o.Dial = func(u url.URL) (grpc.ClientConnInterface, error) {
		one := spec
		one.Endpoints = []string{given[u.String()]}
		client, err := tlsconf.NewQuietClient(&one)
		if err != nil {
			return nil, err
		}
		return connection{client.ActiveConnection(), client}, nil
	}
	return source.New(o)
}

// connection is that of a client, which ends with it.
type connection struct {
	grpc.ClientConnInterface
	io.Closer
}
