package grpcproxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/coreos/go-systemd/v22/daemon"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	"holdfast/internal/lib/listener"
	"holdfast/internal/lib/logqueue"
	"holdfast/internal/lib/tlsconf"
)

const (
	// dialTimeout is how long a member may take to accept a connection.
	dialTimeout = 5 * time.Second
	// grpcOverheadBytes is how much larger than the request a message may be.
	grpcOverheadBytes = 512 << 10
	// stopTimeout is how long calls may continue when the proxy stops.
	stopTimeout = 3 * time.Second
)

// run serves until ctx ends or a listener fails.
func (s *settings) run(ctx context.Context) error {
	level := zap.InfoLevel
	if s.debug {
		level = zap.DebugLevel
	}
	logger := logqueue.NewProduction(level)
	defer func() { _ = logger.Sync() }()
	config, err := s.clientConfig(logger)
	if err != nil {
		return err
	}
	members, err := clientv3.New(*config)
	if err != nil {
		return err
	}
	defer func() { _ = members.Close() }()
	ctx, stop := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	defer renewing.Wait()
	defer stop()
	secure, err := s.serverTLS(logger, func(own tlsconf.SelfSigned) {
		renewing.Go(func() {
			own.Renew(ctx, func(err error) {
				if err != nil {
					logger.Warn("could not renew the certificate that this proxy has made; it is tried again", zap.Error(err))
					return
				}
				logger.Info("renewed the certificate that this proxy has made; clients that trust a copy of the file need the new one before the old one expires")
			})
		})
	})
	if err != nil {
		return err
	}
	base, err := net.Listen("tcp", s.listen)
	if err != nil {
		return err
	}
	defer func() { _ = base.Close() }()
	p, err := New(ctx, members, Options{
		Namespace: s.namespace, LeasingPrefix: s.leasing, Ordering: s.ordering,
		AdvertiseURL: s.advertise, ResolverPrefix: s.resolver, ResolverTTL: s.ttl, TLS: config.TLS.Clone(), Logger: logger,
	})
	if err != nil {
		return err
	}
	defer p.Close()
	if secure != nil {
		renewing.Go(func() { secure.CloseRevoked(ctx) })
	}
	port, inProcess := newPort(base, secure), bufconn.Listen(32<<10)
	defer port.Close()
	self, err := ownClient(inProcess)
	if err != nil {
		return err
	}
	defer func() { _ = self.Close() }()
	server := grpc.NewServer(s.serverOptions(p, logger)...)
	p.Register(server)
	pages := p.Handler(self, s.pprof)
	web := &http.Server{Handler: pages, ReadHeaderTimeout: listener.HandshakeTimeout, ErrorLog: silentLog()}
	web.ConnState = func(conn net.Conn, state http.ConnState) {
		if c, ok := conn.(*tls.Conn); ok && state == http.StateActive {
			secure.Track(c)
		}
	}
	both := newMixed(server, pages, s.streams)
	failures := make(chan error, 6)
	go func() { failures <- port.Run() }()
	go func() { failures <- server.Serve(port.HTTP2()) }()
	go func() { failures <- server.Serve(inProcess) }()
	go func() { failures <- ignoreClosed(both.server.Serve(port.HTTP1())) }()
	if secure != nil {
		go func() { failures <- ignoreClosed(both.server.Serve(port.Mixed())) }()
	}
	if s.metrics != "" {
		l, err := s.metricsListener(secure)
		if err != nil {
			return err
		}
		defer func() { _ = l.Close() }()
		go func() { failures <- ignoreClosed(web.Serve(l)) }()
	}
	logger.Info("started gRPC proxy", zap.Stringer("address", base.Addr()), zap.Strings("endpoints", members.Endpoints()))
	_, _ = daemon.SdNotify(false, daemon.SdNotifyReady) // for a systemd unit with Type=notify
	select {
	case err = <-failures:
	case <-ctx.Done():
		logger.Info("stopping on a signal")
	}
	port.Close()
	p.watch.cancel() // ends watch streams, which would last for ever
	both.stop(stopTimeout)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		server.GracefulStop()
	}()
	select {
	case <-stopped:
	case <-time.After(stopTimeout):
		server.Stop()
	}
	_ = web.Close()
	return err
}

// newPort returns a port that sorts the connections of base by protocol, without a limit on their
// number. It speaks TLS unless files is nil.
func newPort(base net.Listener, files *tlsconf.Builder) *listener.Port {
	o := listener.Options{Log: zap.NewNop()}
	if files != nil {
		o.TLS, o.Mixed, o.Secured = files.ServerConfig("h2", "http/1.1"), true, files.Track
	}
	return listener.New(base, o)
}

// silentLog returns a logger for servers that would log the mistakes of clients.
func silentLog() *log.Logger { return zap.NewStdLog(zap.NewNop()) }

func ignoreClosed(err error) error {
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// clientConfig returns the settings for a client of the members.
func (s *settings) clientConfig(logger *zap.Logger) (*clientv3.Config, error) {
	s.upstream.CAFile = s.cacert
	endpoints, _, err := s.upstream.Find(logger)
	if err != nil {
		return nil, err
	}
	spec := &clientv3.ConfigSpec{
		Endpoints: endpoints, DialTimeout: dialTimeout,
		KeepAliveTime: s.dialKeepalive.time, KeepAliveTimeout: s.dialKeepalive.timeout,
		MaxCallSendMsgSize: s.send + grpcOverheadBytes, MaxCallRecvMsgSize: s.recv,
		Secure: &clientv3.SecureConfig{Cert: s.cert, Key: s.key, Cacert: s.cacert, InsecureSkipVerify: s.skipVerify,
			InsecureTransport: s.cert == "" && s.cacert == "" && !s.skipVerify},
	}
	if err := checkNoCommonName(s.cert, s.key); err != nil {
		return nil, err
	}
	cfg, err := tlsconf.NewClientConfig(spec, logger)
	if err != nil {
		return nil, err
	}
	if s.skipVerify {
		logger.Warn("--insecure-skip-tls-verify was given: the members' certificates are not verified; this is for tests only")
	}
	cfg.AutoSyncInterval, cfg.PermitWithoutStream = s.sync, s.withoutStream
	cfg.Logger = logger.Named("client")
	// Forwarded calls bypass the library's methods, which set these limits.
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithDefaultCallOptions(grpc.MaxCallSendMsgSize(s.send+grpcOverheadBytes), grpc.MaxCallRecvMsgSize(s.recv)))
	// Members that name users by URI must not take every client of the proxy for the URI in its certificate.
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, in, out any, cc *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
			return call(metadata.AppendToOutgoingContext(ctx, tlsconf.ProxyHeader, "1"), method, in, out, cc, o...)
		}), grpc.WithChainStreamInterceptor(
		func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
			return open(metadata.AppendToOutgoingContext(ctx, tlsconf.ProxyHeader, "1"), d, cc, method, o...)
		}))
	return cfg, nil
}

// checkNoCommonName refuses a certificate with a common name, because members would treat every client of
// the proxy as that user.
func checkNoCommonName(cert, key string) error {
	if cert == "" {
		return nil
	}
	pair, err := tlsconf.New(tlsconf.Options{FS: vfs.Default, CertFile: cert, KeyFile: key})
	if err != nil {
		return err
	}
	if leaf := pair.Certificate(); leaf.Subject.CommonName != "" {
		return fmt.Errorf("the certificate in --cert has non empty Common Name (%s): members would take every client of the proxy for that user", leaf.Subject.CommonName)
	}
	return nil
}

// serverTLS returns the TLS settings for clients, or nil without TLS. With --auto-tls and no certificate, it makes a
// self-signed one and passes it to renew.
func (s *settings) serverTLS(logger *zap.Logger, renew func(tlsconf.SelfSigned)) (*tlsconf.Builder, error) {
	cert, key := s.listenCert, s.listenKey
	if cert == "" {
		if !s.autoTLS {
			return nil, nil
		}
		host, _, err := net.SplitHostPort(s.listen)
		if err != nil {
			return nil, err
		}
		var own []string
		if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() { // the proxy listens on all addresses
			if own, err = tlsconf.OwnAddresses(); err != nil {
				logger.Warn("the certificate of this proxy lacks the IP addresses of this machine: clients that connect by one of them will refuse it", zap.Error(err))
			}
		}
		host = cmp.Or(host, "localhost")
		made := tlsconf.SelfSigned{FS: vfs.Default, Dir: filepath.Join(s.dataDir, "fixtures", "proxy"),
			Hosts: []string{host}, Extra: []string{"localhost", "127.0.0.1"}, Reachable: own, Valid: time.Duration(s.autoYears) * tlsconf.Year}
		if cert, key, _, err = made.Make(); err != nil {
			return nil, err
		}
		logger.Info("clients trust this proxy by its certificate", zap.String("cacert", cert))
		renew(made)
	}
	return tlsconf.New(tlsconf.Options{
		FS: vfs.Default, CertFile: cert, KeyFile: key, TrustedCAFile: s.listenCA, CRLFile: s.listenCRL,
		ClientCertificates: s.listenCA != "", MinVersion: s.minVersion, MaxVersion: s.maxVersion, CipherSuites: s.suites, Logger: logger,
	})
}

// ownClient returns a client of the proxy itself for health checks. It needs neither a port nor a certificate.
func ownClient(inProcess *bufconn.Listener) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: []string{"proxy:0"}, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return inProcess.DialContext(ctx) }),
	}})
}

// serverOptions returns the options of the proxy's gRPC server: forwarding,
// limits, keepalive, and the logging of calls.
func (s *settings) serverOptions(p *Proxy, logger *zap.Logger) []grpc.ServerOption {
	opts := append(p.ServerOptions(),
		grpc.MaxConcurrentStreams(s.streams), grpc.ConnectionTimeout(listener.HandshakeTimeout),
		grpc.MaxRecvMsgSize(s.send+grpcOverheadBytes), grpc.MaxSendMsgSize(s.recv),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: s.keepalive.minTime}))
	if s.keepalive.interval > 0 {
		opts = append(opts, grpc.KeepaliveParams(keepalive.ServerParameters{Time: s.keepalive.interval, Timeout: s.keepalive.timeout}))
	}
	if s.logCalls {
		opts = append(opts, grpc.ChainUnaryInterceptor(func(ctx context.Context, r any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			start := time.Now()
			answer, err := next(ctx, r)
			logger.Info("finished call", zap.String("method", info.FullMethod), zap.Duration("took", time.Since(start)), zap.Error(err))
			return answer, err
		}), grpc.ChainStreamInterceptor(func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			start := time.Now()
			err := next(srv, stream)
			logger.Info("finished call", zap.String("method", info.FullMethod), zap.Duration("took", time.Since(start)), zap.Error(err))
			return err
		}))
	}
	return opts
}

// metricsListener listens on --metrics-addr, with TLS for an https URL.
func (s *settings) metricsListener(secure *tlsconf.Builder) (net.Listener, error) {
	u, err := url.Parse(s.metrics)
	if err != nil || u.Host == "" {
		return nil, fmt.Errorf("cannot parse %q as the URL of --metrics-addr: write http://host:port", s.metrics)
	}
	l, err := net.Listen("tcp", u.Host)
	if err != nil {
		return nil, err
	}
	switch {
	case u.Scheme == "http":
		return l, nil
	case u.Scheme == "https" && secure != nil:
		return tls.NewListener(l, secure.ServerConfig("http/1.1")), nil
	}
	_ = l.Close()
	return nil, fmt.Errorf("--metrics-addr is %q: the scheme must be http, or https with --cert-file or --auto-tls", s.metrics)
}
