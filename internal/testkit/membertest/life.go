package membertest

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"holdfast/internal/daemon"
	"holdfast/internal/testkit/fakedisk"
	"holdfast/internal/testkit/hardware"
	"holdfast/internal/testkit/memnet"
	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

// Member is a member of a Cluster. A test may change the settings between two starts.
type Member struct {
	*daemon.Member // nil while the member is not running

	Name                       string
	PeerAddress, ClientAddress string       // host and port
	Host                       *memnet.Host // nil outside of Virtual
	Config                     daemon.Config
	Options                    daemon.Options         // without FS, Listen and Dial
	FS                         vfs.FS                 // vfs.Default needs a Config.DataDir of the test, and cannot stall
	Logs                       *observer.ObservedLogs // of the last start, from the level info

	t    testing.TB
	life *life // the last one
}

// life is one run of a member, as a process is.
type life struct {
	cancel  context.CancelFunc // ends the start
	started chan struct{}      // closed when the start has set member and err
	member  *daemon.Member
	err     error

	mu struct {
		sync.Mutex
		sockets []io.Closer
		killed  bool
		stalled chan struct{} // closed when the disk goes on; nil if it does not stall
		slow    hardware.Latency
	}
}

// shownLines is how many lines of a member's log a failed test prints.
const shownLines = 25

var errKilled = errors.New("killed by a test")

// FreeAddress returns another address that the member can listen at.
func (m *Member) FreeAddress() string {
	if m.Host != nil {
		return m.Host.FreeAddress()
	}
	return servertest.FreeAddress(m.t)
}

// ID returns the id of a running member.
func (m *Member) ID() uint64 { return uint64(m.Node().MemberID()) }

// Launch begins the start of a member, which may wait for other members. Await waits for its end.
func (m *Member) Launch() {
	m.End()
	ctx, cancel := context.WithCancel(context.Background())
	l := &life{cancel: cancel, started: make(chan struct{})}
	c, o := m.Config, m.Options
	if o.FS = m.FS; o.FS != vfs.Default {
		o.FS = errorfs.Wrap(o.FS, errorfs.InjectorFunc(l.delaySync))
	}
	core, logs := observer.New(zap.InfoLevel)
	if o.Logger != nil {
		core = zapcore.NewTee(core, o.Logger.Core())
	}
	o.Logger = zap.New(core)
	listen, dial := net.Listen, new(net.Dialer).DialContext
	if m.Host != nil {
		listen, dial = m.Host.Listen, m.Host.Dial
	}
	o.Env.Listen = func(network, address string) (net.Listener, error) {
		opened, err := listen(network, address)
		return ownedListener{opened, l}, l.own(opened, err)
	}
	o.Env.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		return conn, l.own(conn, err)
	}
	m.life, m.Logs = l, logs
	go func() {
		defer close(l.started)
		l.member, l.err = daemon.Start(ctx, c, o)
	}()
}

// Starting reports whether the start that Launch has begun still waits.
func (m *Member) Starting() bool {
	select {
	case <-m.life.started:
		return false
	default:
		return true
	}
}

// Await returns the result of the start that Launch has begun. It cancels the start after
// servertest.WaitTimeout.
func (m *Member) Await() error {
	limit := time.AfterFunc(servertest.WaitTimeout, m.life.cancel)
	defer limit.Stop()
	<-m.life.started
	m.Member = m.life.member
	return m.life.err
}

// Try starts a member and returns the error of the start.
func (m *Member) Try() error {
	m.Launch()
	return m.Await()
}

// Stop stops a running member as SIGTERM does. The test fails if the member reports an error.
func (m *Member) Stop() {
	m.t.Helper()
	if err := m.Close(); err != nil {
		m.t.Fatalf("stop %s: %v", m.Name, err)
	}
	m.Member = nil
}

// End is like Stop, but also for a member that still starts, has failed or is not running.
func (m *Member) End() {
	if m.life == nil {
		return
	}
	m.ResumeDisk()
	if m.life.cancel(); m.Await() == nil {
		_ = m.Close()
	}
	m.Member = nil
}

// Kill ends a member as SIGKILL does: its connections close, it does not transfer its leadership, and
// it flushes nothing.
func (m *Member) Kill() {
	m.life.closeSockets()
	if !m.Starting() && m.life.member != nil {
		m.life.member.Node().Fail(errKilled)
		m.ResumeDisk()
		<-m.life.member.Done()
	}
	m.End()
}

// PowerCut is like Kill, but the disk keeps only a random half of what was not synced. FS must be
// the one from Cluster.Add, or a fake disk. A machine without power also sends nothing: cut its links first for that.
func (m *Member) PowerCut() {
	m.life.closeSockets()
	// The files take a varying number of draws, which must not shift the later choices of the test.
	draw := seed.Rand(m.t).Uint64()
	var left vfs.FS
	if disk, ok := m.FS.(*fakedisk.Disk); ok {
		left = disk.Cut(50, draw)
	} else {
		kept := vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rand.New(rand.NewPCG(draw, 0))}
		left = m.FS.(*vfs.MemFS).CrashClone(kept)
	}
	m.Kill()
	m.FS = left
}

// StallDisk makes each sync of a launched member wait until ResumeDisk, or until the member ends.
func (m *Member) StallDisk() {
	m.life.mu.Lock()
	defer m.life.mu.Unlock()
	if m.life.mu.stalled == nil {
		m.life.mu.stalled = make(chan struct{})
	}
}

// SlowDisk makes each sync of a launched member take d, until ResumeDisk.
func (m *Member) SlowDisk(d time.Duration) { m.UnevenDisk(hardware.Latency{Min: d}) }

// UnevenDisk is like SlowDisk, and draws the time of each sync anew.
func (m *Member) UnevenDisk(latency hardware.Latency) {
	m.life.mu.Lock()
	defer m.life.mu.Unlock()
	m.life.mu.slow = latency
}

// ResumeDisk ends StallDisk, SlowDisk and UnevenDisk.
func (m *Member) ResumeDisk() {
	m.life.mu.Lock()
	defer m.life.mu.Unlock()
	if m.life.mu.stalled != nil {
		close(m.life.mu.stalled)
	}
	m.life.mu.stalled, m.life.mu.slow = nil, hardware.Latency{}
}

// cleanUp ends the member, and prints the end of its log if the test has failed.
func (m *Member) cleanUp() {
	if m.t.Failed() && m.Logs != nil {
		lines := m.Logs.All()
		for _, line := range lines[max(0, len(lines)-shownLines):] {
			m.t.Log(m.Name, line.Time.Format("04:05.000"), line.Message, line.ContextMap())
		}
	}
	m.End()
}

func (l *life) delaySync(op errorfs.Op) error {
	if op.Kind != errorfs.OpFileSync && op.Kind != errorfs.OpFileSyncData && op.Kind != errorfs.OpFileSyncTo {
		return nil
	}
	l.mu.Lock()
	stalled, slow := l.mu.stalled, l.mu.slow
	l.mu.Unlock()
	if stalled != nil {
		<-stalled
	}
	time.Sleep(slow.Draw(nil))
	return nil
}

// own records a socket that was opened without an error, so that closeSockets closes it.
func (l *life) own(socket io.Closer, err error) error {
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.killed {
		_ = socket.Close()
		return net.ErrClosed
	}
	l.mu.sockets = append(l.mu.sockets, socket)
	return nil
}

// closeSockets closes all listeners and connections, as the system does when a process ends. The
// listeners come last. A member stops by itself when it loses one, and would hand over its leadership by a connection
// that is still open.
func (l *life) closeSockets() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, listeners := range []bool{false, true} {
		for _, socket := range l.mu.sockets {
			if _, isListener := socket.(net.Listener); isListener == listeners {
				_ = socket.Close()
			}
		}
	}
	l.mu.sockets, l.mu.killed = nil, true
}

type ownedListener struct {
	net.Listener
	life *life
}

func (l ownedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return conn, l.life.own(conn, err)
}
