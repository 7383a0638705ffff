// Package floor is the least program that does the physical work of a cluster (B12). A member is one thread. It reads
// what has arrived, sends new commands on, writes and syncs them once, and sends the answers and events of those
// that are committed. The first member leads for ever. There is no store, checksum, heartbeat or recovery.
package floor

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/net/http2"
	"golang.org/x/sys/unix"

	"holdfast/bench/load"
	"holdfast/bench/wire"
)

// Command turns this program into a member of the floor. Its arguments are the data directory, the client
// address, the peer address, the name and the initial cluster. For TLS with certificates on both sides, the files
// of a certificate and its key follow.
const Command = "serve-floor"

// Members exchange frames in the format of HTTP/2, with these kinds.
const (
	putFrame    http2.FrameType = iota // a command: the flags are the member that answers, the content is the request
	txnFrame                           // the same for a transaction
	otherFrame                         // the same for a request with an empty answer
	syncedFrame                        // a follower has synced as many commands as the stream says
	commitFrame                        // as many commands are committed
	readFrame                          // asks for a confirmFrame: a linearizable read needs one round trip
	confirmFrame
)

// floorLogBytes is the size of the log file, which is overwritten in a circle.
const floorLogBytes = 16 << 20

// A floorMember is the state of a member. Commands are numbered from 1, and their numbers are the revisions.
type floorMember struct {
	number uint8        // 0 for the leader
	peers  []*floorLink // the followers, or the leader
	poller *poller

	file *os.File
	at   int64  // position of the next write
	log  []byte // frames of the commands that are not applied yet
	// unsynced is the number of bytes at the end of log that are not in the file.
	unsynced int

	last, synced, replicated, committed, applied uint32

	writes, reads []floorCall // calls that wait for their command or their confirmation, the oldest first
	confirmed     int         // number of reads that can be answered
	watches       []*floorWatch
	message       []byte // buffer for an answer
}

// Serve runs a member with the arguments of Command until it fails.
func Serve(args []string) error {
	if len(args) != 5 && len(args) != 7 {
		return fmt.Errorf("%s takes a data directory, a client address, a peer address, "+
			"a name and the initial cluster, and perhaps a certificate and its key", Command)
	}
	entries := strings.Split(args[4], ",")
	number := slices.IndexFunc(entries, func(e string) bool { return strings.HasPrefix(e, args[3]+"=") })
	if number < 0 {
		return fmt.Errorf("the cluster %s has no member %s", args[4], args[3])
	}
	m := &floorMember{number: uint8(number)}
	var err error
	if m.poller, err = newPoller(args[5:]); err != nil {
		return err
	}
	if m.file, err = createFloorLog(args[0]); err != nil {
		return err
	}
	if number == 0 {
		m.peers, err = m.poller.acceptPeers(args[2], len(entries)-1)
	} else {
		_, leader, _ := strings.Cut(entries[0], "://")
		m.peers, err = m.poller.dialPeer(leader)
	}
	if err != nil {
		return err
	}
	for _, l := range m.peers {
		l.take = func(f frame) { m.receive(l, f) }
		m.poller.ready[l.fd]() // TLS may have read more than the greeting
	}
	if err := m.poller.listen(args[1], m.accept); err != nil {
		return err
	}
	for err == nil {
		err = m.step()
	}
	return err
}

// createFloorLog writes every block of the log, so that a sync has no metadata to write.
func createFloorLog(dir string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.Create(dir + "/log")
	if err != nil {
		return nil, err
	}
	const blockBytes = 4 << 10
	for range floorLogBytes / blockBytes {
		if _, err := f.Write(load.Noise[:blockBytes]); err != nil {
			return nil, err
		}
	}
	return f, f.Sync()
}

// step handles everything that has arrived.
func (m *floorMember) step() error {
	if err := m.poller.read(); err != nil {
		return err
	}
	if m.unsynced > 0 {
		if m.number == 0 {
			m.poller.flush() // the followers sync at the same time
		}
		if err := m.sync(); err != nil {
			return err
		}
	}
	if m.number == 0 {
		m.commit()
	}
	m.apply()
	for _, k := range m.reads[:m.confirmed] {
		k.answer(m.header())
	}
	m.reads, m.confirmed = slices.Delete(m.reads, 0, m.confirmed), 0
	m.poller.flush()
	return nil
}

// receive handles a frame of another member.
func (m *floorMember) receive(from *floorLink, f frame) {
	switch f.kind {
	case syncedFrame:
		m.replicated = max(m.replicated, f.stream)
	case commitFrame:
		m.committed = f.stream
	case readFrame:
		from.send(frame{kind: confirmFrame})
	case confirmFrame:
		m.confirmed++
	default:
		m.append(f)
	}
}

// propose passes a client's command to the leader.
func (m *floorMember) propose(k floorCall, kind http2.FrameType, request []byte) {
	m.writes = append(m.writes, k)
	if f := (frame{kind: kind, flags: http2.Flags(m.number), content: request}); m.number == 0 {
		m.append(f)
	} else {
		m.peers[0].send(f)
	}
}

// read begins a linearizable read.
func (m *floorMember) read(k floorCall) {
	m.reads = append(m.reads, k)
	if len(m.peers) == 0 {
		m.confirmed++
	} else {
		m.peers[0].send(frame{kind: readFrame})
	}
}

// append adds a command to the log. The leader sends it to the followers.
func (m *floorMember) append(f frame) {
	m.log = wire.AppendFrame(m.log, f.kind, f.flags, 0, f.content)
	m.unsynced += wire.HeaderBytes + len(f.content)
	m.last++
	if m.number == 0 {
		for _, l := range m.peers {
			l.send(f)
		}
	}
}

// sync makes the new commands durable. A follower reports that.
func (m *floorMember) sync() error {
	if m.at+int64(m.unsynced) > floorLogBytes {
		m.at = 0
	}
	for rest := m.log[len(m.log)-m.unsynced:]; len(rest) > 0; {
		n, err := rawTransfer(unix.SYS_PWRITE64, int(m.file.Fd()), rest, m.at)
		if err != nil {
			return fmt.Errorf("write the log: %w", err)
		}
		rest, m.at = rest[n:], m.at+int64(n)
	}
	if _, _, errno := unix.RawSyscall(unix.SYS_FDATASYNC, m.file.Fd(), 0, 0); errno != 0 {
		return fmt.Errorf("sync the log: %w", errno)
	}
	m.unsynced, m.synced = 0, m.last
	if m.number != 0 {
		m.peers[0].send(frame{kind: syncedFrame, stream: m.synced})
	}
	return nil
}

// commit commits what the leader and one follower have synced, and tells the followers.
func (m *floorMember) commit() {
	if len(m.peers) == 0 {
		m.replicated = m.synced
	}
	if m.replicated > m.committed {
		m.committed = m.replicated
		for _, l := range m.peers {
			l.send(frame{kind: commitFrame, stream: m.committed})
		}
	}
}

// apply sends the events of the committed commands, and the answers to those that came from this member's clients.
func (m *floorMember) apply() {
	rest, answered := m.log, 0
	for m.applied < m.committed {
		var f frame
		f, rest, _ = cutFrame(rest)
		m.applied++
		if f.kind == txnFrame && len(m.watches) > 0 {
			c := changeOf(f.content)
			for _, w := range m.watches {
				if bytes.HasPrefix(c.key, w.prefix) {
					m.notify(w, c)
				}
			}
		}
		if uint8(f.flags) == m.number {
			m.writes[answered].answer(m.result(f.kind))
			answered++
		}
	}
	m.log, m.writes = m.log[:copy(m.log, rest)], slices.Delete(m.writes, 0, answered)
}
