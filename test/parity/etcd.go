package parity

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"google.golang.org/grpc"

	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/storage/datadir"

	"holdfast/internal/testkit/launch"
)

// Etcd is an embedded etcd. Its answers are correct by definition.
type Etcd struct {
	name         string
	dir          string
	settings     Settings
	client, peer string
	dialOptions  []grpc.DialOption
	server       *embed.Etcd
	conn         *grpc.ClientConn
}

// StartEtcd starts an etcd in dir. The dial options allow tests to change answers.
func StartEtcd(name, dir string, settings Settings, dialOptions ...grpc.DialOption) (*Etcd, error) {
	e := &Etcd{name: name, dir: dir, settings: settings, dialOptions: dialOptions}
	var err error
	if e.client, err = launch.FreeAddress(); err != nil {
		return nil, err
	}
	if e.peer, err = launch.FreeAddress(); err != nil {
		return nil, err
	}
	return e, e.start()
}

func (e *Etcd) start() error {
	c := embed.NewConfig()
	client, peer := url.URL{Scheme: "http", Host: e.client}, url.URL{Scheme: "http", Host: e.peer}
	c.Dir = e.dir
	c.ListenClientUrls, c.AdvertiseClientUrls = []url.URL{client}, []url.URL{client}
	c.ListenPeerUrls, c.AdvertisePeerUrls = []url.URL{peer}, []url.URL{peer}
	c.InitialCluster = "default=" + peer.String()
	c.QuotaBackendBytes = e.settings.QuotaBytes
	// None of these settings changes an answer. The first avoids disk syncs, which no run needs,
	// and the others make restarts fast.
	c.UnsafeNoFsync = true
	c.TickMs, c.ElectionMs = tickMilliseconds, electionMilliseconds
	c.BcryptCost, c.AuthToken, c.AuthTokenTTL = bcryptCost, e.settings.authToken(), uint(e.settings.tokenTTL())
	c.GRPCAdditionalServerOptions = []grpc.ServerOption{grpc.StaticStreamWindowSize(windowBytes), grpc.StaticConnWindowSize(windowBytes)}
	logger, err := e.openLog()
	if err != nil {
		return fmt.Errorf("start etcd: %w", err)
	}
	c.ZapLoggerBuilder = embed.NewZapLoggerBuilder(logger)
	// Tests start child processes meanwhile. A child shares all open files of this process between its fork and its
	// exec, so the locks and the addresses of a closed etcd can stay in use after Close has returned.
	if err := awaitUnlockedWAL(e.dir); err != nil {
		return fmt.Errorf("start etcd: %w", err)
	}
	server, err := embed.StartEtcd(c)
	for tries := 0; errors.Is(err, syscall.EADDRINUSE) && tries < 100; tries++ {
		time.Sleep(50 * time.Millisecond)
		server, err = embed.StartEtcd(c)
	}
	if err != nil {
		return fmt.Errorf("start etcd: %w", err)
	}
	e.server = server
	select {
	case <-server.Server.ReadyNotify():
	case <-time.After(30 * time.Second):
		server.Close()
		return fmt.Errorf("start etcd: not ready after 30 s")
	}
	if e.conn, err = dial(e.client, e.dialOptions...); err != nil {
		return err
	}
	if err := waitServing(e.conn, 30*time.Second, server.Server.StopNotify()); err != nil {
		return fmt.Errorf("start etcd: %w", err)
	}
	return nil
}

func (e *Etcd) logPath() string { return e.dir + ".log" }

// openLog returns the logger for etcd's errors. A fatal error panics, because an exit would end all tests of the
// package without a message.
func (e *Etcd) openLog() (*zap.Logger, error) {
	c := zap.NewProductionConfig()
	c.Level = zap.NewAtomicLevelAt(zap.ErrorLevel)
	c.OutputPaths = []string{e.logPath()}
	c.EncoderConfig.EncodeTime = zapcore.RFC3339NanoTimeEncoder
	return c.Build(zap.WithFatalHook(zapcore.WriteThenPanic))
}

// awaitUnlockedWAL waits until no file of the WAL in the data directory is locked. A locked one is fatal for etcd.
func awaitUnlockedWAL(dir string) error {
	paths, err := filepath.Glob(filepath.Join(datadir.ToWALDir(dir), "*.wal"))
	if err != nil {
		return err
	}
	for _, path := range paths {
		if err := awaitUnlocked(path); err != nil {
			return err
		}
	}
	return nil
}

// awaitUnlocked only asks for the locks of the file, because a child process could share a lock that it takes.
func awaitUnlocked(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	const limit = 30 * time.Second
	for began := time.Now(); time.Since(began) < limit; time.Sleep(time.Millisecond) {
		lock := syscall.Flock_t{Type: syscall.F_WRLCK}
		if err := syscall.FcntlFlock(file.Fd(), syscall.F_GETLK, &lock); err != nil {
			return fmt.Errorf("ask for the locks of %s: %w", path, err)
		}
		if lock.Type == syscall.F_UNLCK {
			return nil
		}
	}
	return fmt.Errorf("%s is still locked after %v", path, limit)
}

// Name implements System.
func (e *Etcd) Name() string { return e.name }

// Conn implements System.
func (e *Etcd) Conn() *grpc.ClientConn { return e.conn }

// Restart implements System. Both ways stop the server gracefully.
func (e *Etcd) Restart(Restart) error {
	if err := e.Close(); err != nil {
		return err
	}
	return e.start()
}

// Close implements System.
func (e *Etcd) Close() error {
	if e.server == nil {
		return nil
	}
	e.conn.Close()
	e.server.Close()
	e.server = nil
	return nil
}

// Diagnosis implements System.
func (e *Etcd) Diagnosis() string { return tail(e.logPath()) }
