package tlsconf

import (
	"context"
	"crypto/tls"
	"errors"
	"io/fs"
	"net"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// NewClientConfig is like clientv3.NewClientConfig, but reads the files as a member does. clientv3
// ignores certificates in a CA file that it cannot read.
func NewClientConfig(spec *clientv3.ConfigSpec, logger *zap.Logger) (*clientv3.Config, error) {
	plain := *spec
	plain.Secure = nil
	c, err := clientv3.NewClientConfig(&plain, logger)
	if err != nil || spec.Secure == nil {
		return c, err
	}
	c.TLS, err = clientTLS(spec.Secure, logger)
	return c, err
}

// clientTLS returns the TLS settings for s, or nil if the schemes of the endpoints decide alone. s.Cacert may be the
// result of Trust.Cacert.
func clientTLS(s *clientv3.SecureConfig, logger *zap.Logger) (*tls.Config, error) {
	if s.Cert == "" && s.Key == "" && s.Cacert == "" && s.ServerName == "" {
		if s.InsecureTransport && !s.InsecureSkipVerify {
			return nil, nil
		}
		return &tls.Config{InsecureSkipVerify: s.InsecureSkipVerify}, nil
	}
	trust := TrustOf(s.Cacert)
	b, err := New(Options{FS: vfs.Default, CallCertFile: s.Cert, CallKeyFile: s.Key, Role: AsClient,
		TrustedCAFile: trust.CAFile, TrustedPEM: trust.PEM, SecretFile: trust.SecretFile,
		TrustServers: s.InsecureSkipVerify, Logger: logger})
	if missing, ok := errors.AsType[*fs.PathError](err); ok && errors.Is(missing, fs.ErrNotExist) {
		return nil, &fs.PathError{Op: "open", Path: missing.Path, Err: missing.Err} // the format of etcdctl's message
	}
	if err != nil {
		return nil, err
	}
	return b.ClientConfig(s.ServerName), nil
}

// Dial opens a TLS connection with the files of s as they are now. s must name a file.
func Dial(ctx context.Context, s *clientv3.SecureConfig, address string, timeout time.Duration) (net.Conn, error) {
	config, err := clientTLS(s, nil)
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{NetDialer: &net.Dialer{Timeout: timeout}, Config: config}).DialContext(ctx, "tcp", address)
}

// NewQuietClient returns a client for spec that logs nothing.
func NewQuietClient(spec *clientv3.ConfigSpec) (*clientv3.Client, error) {
	config, err := NewClientConfig(spec, zap.NewNop())
	if err != nil {
		return nil, err
	}
	config.Logger = zap.NewNop()
	return clientv3.New(*config)
}
