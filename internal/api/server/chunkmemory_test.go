package server

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/textproto"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast/internal/api/jsonapi"
	"holdfast/internal/api/ports"
	"holdfast/internal/state/command"
	"holdfast/internal/state/mvcc"
)

// serveJSON serves the gateway for f, and returns its address.
func serveJSON(t *testing.T, f Node, o Options) (*Server, string) {
	var gateway http.Handler
	o.WrapHTTP = func(http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { gateway.ServeHTTP(w, r) })
	}
	s, address := serve(t, f, o)
	gateway, err := jsonapi.New(jsonapi.Config{Conn: s.Local(), MaxRequestBytes: 1 << 20,
		Claim: s.Claim, ReserveChunk: s.ReserveChunk, Address: ports.ClientAddress})
	if err != nil {
		t.Fatal(err)
	}
	return s, address
}

// postForChunks sends a request over HTTP/1.1, and reads the head of the response. next returns its next chunk, which
// is empty at the end.
func postForChunks(t *testing.T, address, path, body string) (next func() ([]byte, error)) {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", path, len(body), body)
	in := textproto.NewReader(bufio.NewReader(conn))
	line, _ := in.ReadLine()
	if head, err := in.ReadMIMEHeader(); err != nil || head.Get("Transfer-Encoding") != "chunked" {
		t.Fatalf("%s %s: %s %v, %v", path, body, line, head, err)
	}
	return func() ([]byte, error) {
		line, _ := in.ReadLine()
		size, err := strconv.ParseInt(line, 16, 64)
		if err != nil {
			return nil, err
		}
		chunk := make([]byte, size+2)
		_, err = io.ReadFull(in.R, chunk)
		return chunk[:size], err
	}
}

// putZeros gives a key a value of this size.
func putZeros(t *testing.T, f *appliedNode, key string, size int) {
	t.Helper()
	put := command.AppendPut(nil, &command.Put{Key: []byte(key), Value: make([]byte, size)})
	if r, err := f.apply(command.Command{Kind: command.KindPut, Payload: put}); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
}

// On both sides of each size at which the gateway changes its way, a message is complete. It is one chunk unless it
// exceeds jsonapi.MaxChunkBytes (jsonapi.G5). Afterwards no memory is held.
func TestJSONMessageIsOneChunk(t *testing.T) {
	const fullChunk = jsonapi.MaxChunkBytes / 4 * 3 // the value whose base64 fills a chunk
	sizes := []int{3000, largeBytes - 1000, largeBytes + 1000}
	if !testing.Short() {
		sizes = append(sizes, fullChunk-1000, fullChunk+1000, jsonapi.MaxChunkBytes+1000)
	}
	for _, size := range sizes {
		f := newAppliedNode(t)
		s, address := serveJSON(t, f, Options{})
		putZeros(t, f, "k", size)
		for _, call := range [][2]string{
			{"/v3/kv/range", `{"key":"aw=="}`},
			{"/v3/kv/txn", `{"success":[{"request_range":{"key":"aw=="}}]}`},
			{"/v3/watch", `{"create_request":{"key":"aw==","start_revision":1}}`},
			{"/v3/kv/deleterange", `{"key":"aw==","prev_kv":true}`},
		} {
			next, last := postForChunks(t, address, call[0], call[1]), "}"
			if call[0] == "/v3/watch" {
				_, _ = next() // the watcher is created
				last = "}\n"
			}
			var message []byte
			chunks := 0
			for ; !bytes.HasSuffix(message, []byte(last)) || !json.Valid(message); chunks++ {
				chunk, err := next()
				if message = append(message, chunk...); err != nil || len(chunk) == 0 {
					t.Fatalf("%s of %d bytes ends after %d: %v", call[0], size, len(message), err)
				}
			}
			if !bytes.Contains(message, []byte(strings.Repeat("AAAA", size/3))) {
				t.Errorf("%s of %d bytes lacks the value", call[0], size)
			}
			if (chunks == 1) != (size < fullChunk) {
				t.Errorf("%s of %d bytes has %d chunks", call[0], size, chunks)
			}
		}
		awaitChunksFree(t, s)
	}
}

// awaitChunksFree waits until no message holds a part of the chunk memory or of the budget.
func awaitChunksFree(t *testing.T, s *Server) {
	t.Helper()
	chunks := s.large.chunks
	err := errors.Join(chunks.small.Acquire(timeout(t), chunks.half), chunks.large.Acquire(timeout(t), chunks.half))
	if err != nil {
		t.Fatalf("the memory of a chunk is never released: %v", err)
	}
	total, _ := s.node.KV().AnswerBudget()
	if _, err := s.node.KV().Reserve(timeout(t), total); err != nil {
		t.Fatalf("a part of the budget is never released: %v", err)
	}
}

// An unread message holds its part of the memory for chunks, and its client keeps the connection. Meanwhile another
// large message comes in pieces, and an ordinary one as one chunk.
func TestUnreadJSONMessages(t *testing.T) {
	if testing.Short() {
		t.Skip("it encodes two messages of 15 MB")
	}
	f := newAppliedNode(t)
	f.machine = openMachineWith(t, mvcc.Options{Budgets: mvcc.NewBudgets(2 * largeChunk)})
	s, address := serveJSON(t, f, Options{})
	putZeros(t, f, "k", 11<<20)
	putZeros(t, f, "l", 300_000)
	unread := postForChunks(t, address, "/v3/kv/range", `{"key":"aw=="}`)
	var message []byte
	chunks := 0
	for next := postForChunks(t, address, "/v3/kv/range", `{"key":"aw=="}`); ; chunks++ {
		chunk, err := next()
		if message = append(message, chunk...); err != nil || len(chunk) == 0 {
			break
		}
	}
	if chunks < 2 || !json.Valid(message) {
		t.Errorf("the second large message has %d bytes in %d chunks", len(message), chunks)
	}
	if chunk, err := postForChunks(t, address, "/v3/kv/range", `{"key":"bA=="}`)(); !json.Valid(chunk) {
		t.Errorf("the first chunk of an ordinary message has %d bytes, %v", len(chunk), err)
	}
	if chunk, err := unread(); !json.Valid(chunk) {
		t.Errorf("the message that is read late has %d bytes, %v", len(chunk), err)
	}
	awaitChunksFree(t, s)
}
