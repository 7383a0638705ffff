package floor

import (
	"encoding/binary"
	"slices"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/wire"
)

// The floor speaks as much of gRPC and of etcd's API as the loads need. Every comparison succeeds and every read finds
// nothing. It ignores the client's flow control, because the generator's windows are larger than what it sends.

// Encoded header blocks.
var (
	answerHeaders  = []byte("\x88\x0f\x10\x10application/grpc") // status 200 and the content type
	answerTrailers = []byte("\x00\x0bgrpc-status\x010")
)

// A floorClient is the connection of a client.
type floorClient struct {
	*floorLink
	member   *floorMember
	headers  *hpack.Decoder
	path     string // of the last header block
	streams  map[uint32]floorRequest
	consumed int
}

// A floorRequest is what has arrived of a call.
type floorRequest struct {
	path string
	body []byte
}

// A floorCall is where answers go.
type floorCall struct {
	client *floorLink
	stream uint32
}

// A floorWatch is a watch of a prefix, on a stream of its own.
type floorWatch struct {
	floorCall
	prefix   []byte
	previous bool // events have prev_kv
	// value is that of an earlier put. It stands for the previous values, which have the same size.
	value []byte
}

// accept begins to serve a client.
func (m *floorMember) accept(l *floorLink) {
	c := &floorClient{floorLink: l, member: m, streams: map[uint32]floorRequest{}}
	c.headers = hpack.NewDecoder(4096, func(f hpack.HeaderField) {
		if f.Name == ":path" {
			c.path = f.Value
		}
	})
	l.skip, l.take = len(http2.ClientPreface), c.receive
	window := binary.BigEndian.AppendUint32(nil, wire.ReceiveWindow)
	l.send(frame{kind: http2.FrameSettings, content: append([]byte{0, byte(http2.SettingInitialWindowSize)}, window...)})
	l.send(frame{kind: http2.FrameWindowUpdate, content: window})
}

func (c *floorClient) receive(f frame) {
	switch f.kind {
	case http2.FrameSettings:
		if !f.flags.Has(http2.FlagSettingsAck) {
			c.send(frame{kind: f.kind, flags: http2.FlagSettingsAck})
		}
	case http2.FramePing:
		c.send(frame{kind: f.kind, flags: http2.FlagPingAck, content: f.content})
	case http2.FrameHeaders:
		_, _ = c.headers.Write(f.content) // after an error, the path is wrong and the call is reset
		_ = c.headers.Close()
		c.streams[f.stream] = floorRequest{path: c.path}
	case http2.FrameData:
		c.out = wire.OpenWindow(c.out, 0, &c.consumed, len(f.content))
		r, body := c.streams[f.stream], f.content
		if r.body != nil {
			body = append(r.body, body...)
		}
		if len(body) < wire.PreludeBytes || len(body) < wire.PreludeBytes+int(binary.BigEndian.Uint32(body[1:])) {
			c.streams[f.stream] = floorRequest{r.path, slices.Clone(body)}
			return
		}
		if f.flags.Has(http2.FlagDataEndStream) {
			delete(c.streams, f.stream)
		}
		c.member.serve(floorCall{c.floorLink, f.stream}, r.path, body[wire.PreludeBytes:])
	}
}

// serve handles a request.
func (m *floorMember) serve(k floorCall, path string, request []byte) {
	switch path {
	case pb.KV_Put_FullMethodName:
		m.propose(k, putFrame, request)
	case pb.KV_Txn_FullMethodName:
		m.propose(k, txnFrame, request)
	case pb.KV_Compact_FullMethodName, pb.Lease_LeaseGrant_FullMethodName:
		m.propose(k, otherFrame, request)
	case pb.KV_Range_FullMethodName:
		m.read(k)
	case pb.Watch_Watch_FullMethodName:
		m.watch(k, request)
	case pb.Maintenance_Status_FullMethodName:
		rest, _ := proto.Marshal(&pb.StatusResponse{Leader: 1, RaftAppliedIndex: uint64(m.applied)}) // numbers cannot fail
		k.answer(append(m.header(), rest...))
	default:
		k.reset()
	}
}

// watch creates a watch or answers a progress request.
func (m *floorMember) watch(k floorCall, request []byte) {
	if slices.Equal(request, wire.ProgressRequest) {
		k.send(m.header())
		return
	}
	var r pb.WatchRequest
	if err := proto.Unmarshal(request, &r); err != nil || r.GetCreateRequest() == nil {
		k.reset()
		return
	}
	m.watches = append(m.watches, &floorWatch{floorCall: k, prefix: r.GetCreateRequest().Key, previous: r.GetCreateRequest().PrevKv})
	k.begin()
	k.send(wire.AppendNumber(m.header(), wire.WatchCreated, 1))
}

// header returns the start of a message: room for its prelude, and the response header. It is valid until the next call.
func (m *floorMember) header() []byte {
	const headerMember = 2
	m.message = append(m.message[:0], 0, 0, 0, 0, 0)
	m.message = wire.AppendLength(m.message, wire.AnswerHeader, 3+protowire.SizeVarint(uint64(m.applied)))
	m.message = wire.AppendNumber(m.message, headerMember, uint64(m.number)+1)
	m.message = wire.AppendNumber(m.message, wire.HeaderRevision, uint64(m.applied))
	return m.message
}

// result returns the answer to the last applied command.
func (m *floorMember) result(kind http2.FrameType) []byte {
	if kind == txnFrame {
		return wire.AppendNumber(m.header(), wire.AnswerSucceeded, 1)
	}
	return m.header()
}

// A floorChange is what a transaction does to one key.
type floorChange struct {
	key, value []byte // value is nil for a deletion
	creates    bool
}

// changeOf returns the last change of a transaction.
func changeOf(txn []byte) (c floorChange) {
	_ = wire.Fields(txn, func(part protowire.Number, _ uint64, content []byte) { // the generator sends valid messages
		switch part {
		case wire.TxnCompare:
			_ = wire.Fields(content, func(number protowire.Number, value uint64, _ []byte) {
				c.creates = c.creates || number == wire.CompareModRevision && value == 0
			})
		case wire.TxnSuccess:
			_ = wire.Fields(content, func(op protowire.Number, _ uint64, request []byte) {
				_ = wire.Fields(request, func(number protowire.Number, _ uint64, content []byte) {
					if number == wire.RequestKey {
						c.key = content
					} else if op == wire.OpPut && number == wire.PutValue {
						c.value = content
					}
				})
			})
		}
	})
	return c
}

// notify sends the event of the last applied command.
func (m *floorMember) notify(w *floorWatch, c floorChange) {
	const eventPrevKV = 3
	revision := uint64(m.applied)
	rowBytes := func(value []byte) int {
		return 3 + protowire.SizeBytes(len(c.key)) + protowire.SizeVarint(revision) + protowire.SizeBytes(len(value))
	}
	appendRow := func(b []byte, field protowire.Number, value []byte) []byte {
		b = wire.AppendContent(wire.AppendLength(b, field, rowBytes(value)), wire.KVKey, c.key)
		return wire.AppendContent(wire.AppendNumber(b, wire.KVModRevision, revision), wire.KVValue, value)
	}
	kind, previous := "", w.previous && !c.creates
	if c.value == nil {
		kind = wire.Deletion
	} else if len(w.value) != len(c.value) {
		w.value = slices.Clone(c.value)
	}
	size := len(kind) + 1 + protowire.SizeBytes(rowBytes(c.value))
	if previous {
		size += 1 + protowire.SizeBytes(rowBytes(w.value))
	}
	m.message = appendRow(append(wire.AppendLength(m.header(), wire.WatchEvents, size), kind...), wire.EventKV, c.value)
	if previous {
		m.message = appendRow(m.message, eventPrevKV, w.value)
	}
	w.send(m.message)
}

func (k floorCall) begin() {
	k.client.send(frame{http2.FrameHeaders, http2.FlagHeadersEndHeaders, k.stream, answerHeaders})
}

// send sends a message, which begins with room for its prelude.
func (k floorCall) send(message []byte) {
	binary.BigEndian.PutUint32(message[1:], uint32(len(message)-wire.PreludeBytes))
	for part := range slices.Chunk(message, wire.FrameBytes) {
		k.client.send(frame{http2.FrameData, 0, k.stream, part})
	}
}

// answer sends the only message of a call.
func (k floorCall) answer(message []byte) {
	k.begin()
	k.send(message)
	k.client.send(frame{http2.FrameHeaders, http2.FlagHeadersEndHeaders | http2.FlagHeadersEndStream, k.stream, answerTrailers})
}

// reset refuses a call.
func (k floorCall) reset() {
	k.client.send(frame{http2.FrameRSTStream, 0, k.stream, binary.BigEndian.AppendUint32(nil, uint32(http2.ErrCodeInternal))})
}
