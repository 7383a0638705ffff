package launch

import (
	"io"
	"net"
	"os"
	"testing"
	"time"

	"holdfast/internal/testkit/hardware"
)

// connectThrough returns both ends of a connection through the relay that start makes.
func connectThrough(t *testing.T, start func(target string) (*Relay, error)) (near, far net.Conn) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer server.Close()
	relay, err := start(server.Addr().String())
	check(t, err)
	defer relay.Close()
	check(t, relay.Listen())
	near, err = net.Dial("tcp", relay.Address)
	check(t, err)
	t.Cleanup(func() { near.Close() })
	far, err = server.Accept()
	check(t, err)
	t.Cleanup(func() { far.Close() })
	return near, far
}

func send(t *testing.T, conn net.Conn, text string) {
	_, err := io.WriteString(conn, text)
	check(t, err)
}

// expect checks what arrives. For an empty text, nothing may arrive for a moment.
func expect(t *testing.T, conn net.Conn, text string) {
	t.Helper()
	limit := time.Minute
	if text == "" {
		limit = 100 * time.Millisecond
	}
	check(t, conn.SetReadDeadline(time.Now().Add(limit)))
	buffer := make([]byte, max(1, len(text)))
	if n, err := io.ReadFull(conn, buffer); string(buffer[:n]) != text {
		t.Fatalf("%q has arrived instead of %q: %v", buffer[:n], text, err)
	}
}

// A relay holds back the data of exactly the direction that is cut, until all its cuts are healed.
func TestRelayCuts(t *testing.T) {
	group, self, other := newRelayGroup(nil, hardware.Latency{}), &Member{}, &Member{}
	self.pid.Store(int64(os.Getpid()))
	group.members = []*Member{self}
	near, far := connectThrough(t, func(target string) (*Relay, error) { return group.add(target, other) })
	send(t, near, "there")
	expect(t, far, "there")

	first, second := group.cut([]Link{{self, other}}), group.cut([]Link{{self, other}})
	send(t, far, "back")
	expect(t, near, "back")
	if felt, _ := first.Felt(); felt {
		t.Error("a cut without data is felt")
	}
	send(t, near, "held")
	awaitFelt(t, first)
	check(t, first.Heal())
	expect(t, far, "")
	check(t, second.Heal())
	expect(t, far, "held")

	defer group.cut([]Link{{other, self}}).Heal()
	send(t, far, "held")
	expect(t, near, "")
}

// Uneven delays keep the order of the data, and no round trip or sync is shorter than their minimum.
func TestDelays(t *testing.T) {
	delay := hardware.Around(40 * time.Millisecond)
	near, far := connectThrough(t, func(target string) (*Relay, error) { return StartRelay(target, delay) })
	began := time.Now()
	const text = "each letter has a delay of its own"
	for _, letter := range text {
		send(t, near, string(letter))
	}
	expect(t, far, text)
	send(t, far, "back")
	expect(t, near, "back")
	if took := time.Since(began); took < delay.Min {
		t.Errorf("a round trip took only %v", took)
	}

	file, err := os.Create(t.TempDir() + "/file")
	check(t, err)
	defer file.Close()
	began = time.Now()
	check(t, WithSlowSyncs(delay, file.Sync))
	if took := time.Since(began); took < delay.Min {
		t.Errorf("a sync took only %v", took)
	}
}
