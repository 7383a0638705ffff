package main

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.uber.org/zap"
)

// options say which member the lab speaks to, and as whom.
type options struct {
	endpoint       string
	cacert         string // file
	cert, key      string // files
	user, password string
	credentials    string // file
	ca             []byte // from that file
	prefix         string
}

// parse reads the options. What is wrong with them has been written to stderr when it returns an error.
func parse(args []string, stderr io.Writer) (options, error) {
	var o options
	flags := flag.NewFlagSet("lab", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&o.endpoint, "endpoint", "",
		"a member of the cluster, as `host:port` (default: ETCD_ENDPOINT, or else 127.0.0.1:2379)")
	flags.StringVar(&o.cacert, "cacert", "", "`file` with the certificates of those who sign for members; the lab then speaks TLS")
	flags.StringVar(&o.cert, "cert", "", "`file` with the lab's own certificate")
	flags.StringVar(&o.key, "key", "", "`file` with its key")
	flags.StringVar(&o.user, "user", "", "who asks, by `name`")
	flags.StringVar(&o.password, "password", "", "the `password` of the user")
	flags.StringVar(&o.credentials, "credentials", "",
		"JSON `file` with the endpoint, the CA, the login and the prefix; other options override its parts")
	flags.StringVar(&o.prefix, "prefix", "", "what all keys begin with, such as /alice/")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	refuse := func(words string) error {
		fmt.Fprintln(stderr, words)
		return errors.New(words)
	}
	if o.credentials != "" {
		if err := o.readCredentials(); err != nil {
			return o, refuse(fmt.Sprintf("%s is not a credentials file: %v", o.credentials, err))
		}
	}
	o.endpoint = cmp.Or(o.endpoint, os.Getenv("ETCD_ENDPOINT"), "127.0.0.1:2379")
	plain := o.cacert == "" && o.ca == nil
	if (o.cert == "") != (o.key == "") || o.cert != "" && plain {
		return o, refuse("--cert and --key go together, and need --cacert")
	}
	if (o.user == "") != (o.password == "") || o.user != "" && plain {
		return o, refuse("--user and --password go together, and need --cacert")
	}
	return o, nil
}

// connect returns a new client; the caller closes it.
func (o options) connect() (*clientv3.Client, error) {
	config := clientv3.Config{Endpoints: []string{o.endpoint}, DialTimeout: timeout, Username: o.user, Password: o.password, Logger: zap.NewNop()}
	signers := o.ca
	if o.cacert != "" {
		var err error
		if signers, err = os.ReadFile(o.cacert); err != nil {
			return nil, err
		}
	}
	if signers != nil {
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		if !config.TLS.RootCAs.AppendCertsFromPEM(signers) {
			return nil, fmt.Errorf("there is no certificate in %s", cmp.Or(o.cacert, o.credentials))
		}
	}
	if o.cert != "" {
		own, err := tls.LoadX509KeyPair(o.cert, o.key)
		if err != nil {
			return nil, err
		}
		config.TLS.Certificates = []tls.Certificate{own}
	}
	etcd, err := clientv3.New(config)
	if err != nil {
		return nil, err
	}
	// The package namespace adds the prefix to each key that is sent, and removes it from each key that is received.
	root := strings.TrimSuffix(o.prefix, "/")
	etcd.KV = namespace.NewKV(etcd.KV, root)
	etcd.Watcher = namespace.NewWatcher(etcd.Watcher, root)
	etcd.Lease = namespace.NewLease(etcd.Lease, root)
	return etcd, nil
}
