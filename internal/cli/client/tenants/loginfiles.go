package tenants

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/credfile"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/pemfile"
	"holdfast/internal/lib/tlsconf"
)

// loginFiles is a directory with the credentials files of one cluster.
type loginFiles struct {
	dir     string
	cluster credfile.File // what all files have in common
}

// newLoginFiles asks for the members' addresses. The files get the CA that this command trusts.
func newLoginFiles(dir string, s *session) (*loginFiles, error) {
	list, err := request(s, func(ctx context.Context) (*clientv3.MemberListResponse, error) {
		return s.client.MemberList(ctx)
	})
	if err != nil {
		return nil, err
	}
	l := &loginFiles{dir: dir}
	urls := advertised(list.Members, "https")
	if l.cluster.TLS = len(urls) > 0; l.cluster.TLS {
		if l.cluster.CA, err = tlsconf.TrustOf(s.to.Spec.Secure.Cacert).Authorities(); err != nil {
			return nil, err
		}
		if len(l.cluster.CA) == 0 {
			cmdline.Warn(s.cmd, "the files get no CA, which python-etcd3 needs. Give --cacert or --secret-file.")
		}
	} else if urls = advertised(list.Members, "http"); len(urls) > 0 {
		cmdline.Warn(s.cmd, "the members have no TLS, so clients will send their passwords as plain text.")
	} else {
		return nil, errors.New("no member advertises an http or https URL with a port: set --advertise-client-urls")
	}
	remote := slices.DeleteFunc(slices.Clone(urls), isLocal)
	if len(remote) > 0 {
		urls = remote
	} else {
		cmdline.Warn(s.cmd, "the members advertise only local addresses, so the files work only on their machine.")
	}
	for _, u := range urls {
		l.cluster.Addresses = append(l.cluster.Addresses, u.Host)
	}
	return l, nil
}

// advertised returns the client URLs with a scheme. It leaves out learners, which refuse writes or are at another site.
func advertised(members []*pb.Member, scheme string) (urls []*url.URL) {
	for _, m := range members {
		for _, text := range m.ClientURLs {
			u, err := url.Parse(text)
			if err == nil && u.Scheme == scheme && u.Port() != "" && !m.IsLearner {
				urls = append(urls, u)
			}
		}
	}
	return urls
}

func isLocal(u *url.URL) bool {
	ip, _ := netip.ParseAddr(u.Hostname()) // a name gives the zero address, which is neither of the two
	return u.Hostname() == "localhost" || ip.IsLoopback() || ip.IsUnspecified()
}

func (l *loginFiles) path(name string) string { return filepath.Join(l.dir, name+".json") }

// reuse gives n the password of its file, if an earlier run has left one. It refuses a file that would not work.
func (l *loginFiles) reuse(n *newcomer) error {
	path := l.path(n.name)
	old, err := credfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var reason string
	switch {
	case old.User != n.name:
		reason = fmt.Sprintf("is for the user %q", old.User)
	case old.Prefix != "" && old.Prefix != n.prefix:
		reason = fmt.Sprintf("is for the prefix %q", old.Prefix)
	case !l.reachedBy(old):
		reason = "has the addresses or the CA of another cluster"
	case old.Password == "" && n.password != "":
		reason = "has no password"
	default:
		n.password, n.hasFiles = old.Password, true
		return nil
	}
	return fmt.Errorf("%s exists and %s: move it away, or choose another --out", path, reason)
}

// reachedBy reports whether a file has an address and a CA of this cluster. One of each is enough, because members and
// secrets change.
func (l *loginFiles) reachedBy(f *credfile.File) bool {
	trusted := len(l.cluster.CA) == 0
	blocks, _ := pemfile.Read(f.CA, pemfile.Certificate) // credfile has checked it, so an error means that it is empty
	for _, block := range blocks {
		trusted = trusted || bytes.Contains(l.cluster.CA, block.PEM())
	}
	known := func(address string) bool { return slices.Contains(l.cluster.Addresses, address) }
	return trusted && f.TLS == l.cluster.TLS && slices.ContainsFunc(f.Addresses, known)
}

// write creates the file of a tenant, durably. Many clients use only the first host, so position chooses that one.
func (l *loginFiles) write(n newcomer, position int) error {
	f := l.cluster
	first := position % len(f.Addresses)
	f.Addresses = slices.Concat(f.Addresses[first:], f.Addresses[:first])
	f.User, f.Password, f.Prefix = n.name, n.password, n.prefix
	text, err := f.Encode()
	if err != nil {
		return err
	}
	return directory.CreateFile(l.path(n.name), text, 0o600)
}

// remove removes a file whose password was refused. If that fails, the next run sends the same password.
func (l *loginFiles) remove(name string) { _ = os.Remove(l.path(name)) }
