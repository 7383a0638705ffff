package jsonapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"strings"

	"github.com/coder/websocket"

	"holdfast/internal/api/requestmem"
)

// isUpgrade reports whether a request asks for a WebSocket.
func isUpgrade(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// serveWebSocket serves a path over a WebSocket. Each message from the client is a request message
// in JSON, and each message to the client a response message. Browsers cannot set headers for a
// WebSocket, so the token may be in the list of subprotocols, after "Bearer".
func (g *Gateway) serveWebSocket(w http.ResponseWriter, r *http.Request) {
	bearer, token := subprotocols(r)
	accept := &websocket.AcceptOptions{
		InsecureSkipVerify: true, // Origins.Wrap has checked the origin
		CompressionMode:    websocket.CompressionDisabled,
	}
	if token != "" {
		accept.Subprotocols = []string{bearer}
	}
	if g.config.TakeWebSocket != nil {
		releaseSlot, err := g.config.TakeWebSocket(r.Context())
		if err != nil {
			writeError(r.Context(), g.mux, nil, w, r, err)
			return
		}
		defer releaseSlot()
	}
	conn, err := websocket.Accept(w, r, accept)
	if err != nil {
		return // Accept has answered
	}
	defer func() { _ = conn.CloseNow() }()
	conn.SetReadLimit(g.maxBody())

	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	body, requests := io.Pipe()
	defer func() { _ = body.Close() }()
	asked := r.Clone(ctx)
	asked.Method = http.MethodPost
	asked.Body = body
	asked.ContentLength = -1
	for _, h := range []string{"Upgrade", "Connection", "Sec-Websocket-Key", "Sec-Websocket-Version", "Sec-Websocket-Extensions", "Sec-Websocket-Protocol"} {
		asked.Header.Del(h)
	}
	if token != "" && asked.Header.Get("Authorization") == "" {
		asked.Header.Set("Authorization", "Bearer "+token)
	}
	go func() {
		defer cancel() // without the client, nothing needs to wait
		g.copyMessages(ctx, conn, requests, isClientStream(r.URL.Path))
	}()
	answers := &messageWriter{ctx: ctx, conn: conn, header: http.Header{}}
	g.serve(answers, asked)
	if answers.send(); answers.err == nil {
		_ = conn.Close(websocket.StatusNormalClosure, "")
	}
}

// copyMessages writes the client's messages into the body of the request until the client closes.
// If the request is not a stream, it ignores all messages after the first.
func (g *Gateway) copyMessages(ctx context.Context, conn *websocket.Conn, body *io.PipeWriter, stream bool) {
	claim := g.config.Claim(ctx)
	defer claim.Close()
	for first := true; ; first = false {
		claim.Reset()
		message, err := g.readMessage(ctx, conn, claim)
		if err != nil {
			if websocket.CloseStatus(err) != -1 {
				err = io.EOF
			}
			_ = body.CloseWithError(err)
			return
		}
		if !first && !stream {
			continue
		}
		if _, err := body.Write(append(message, '\n')); err != nil {
			return // the handler has stopped reading
		}
		if !stream {
			_ = body.Close()
		}
	}
}

// readMessage returns the next message of the client, and counts it in claim, its share of the memory for requests.
func (g *Gateway) readMessage(ctx context.Context, conn *websocket.Conn, claim *requestmem.Claim) ([]byte, error) {
	_, r, err := conn.Reader(ctx)
	if err != nil {
		return nil, err
	}
	source := &claimReader{r: r, left: math.MaxInt64, claim: claim, factor: 1} // conn limits its size
	defer source.endMessage()
	message, err := io.ReadAll(source)
	if errors.Is(err, requestmem.ErrTooMany) {
		_ = conn.Close(websocket.StatusTryAgainLater, err.Error())
	}
	return bytes.TrimPrefix(message, []byte(byteOrderMark)), err
}

// subprotocols returns the scheme and the token of "Sec-WebSocket-Protocol: Bearer, <token>". Both
// are empty if there is no token.
func subprotocols(r *http.Request) (bearer, token string) {
	list := strings.Split(strings.Join(r.Header.Values("Sec-Websocket-Protocol"), ","), ",")
	if len(list) != 2 || !strings.EqualFold(strings.TrimSpace(list[0]), "bearer") {
		return "", ""
	}
	return strings.TrimSpace(list[0]), strings.TrimSpace(list[1])
}

// messageWriter receives the answer to a request that came over a WebSocket, and sends each line as a message.
type messageWriter struct {
	ctx    context.Context
	conn   *websocket.Conn
	header http.Header
	line   bytes.Buffer   // what has not been sent of the current line
	long   io.WriteCloser // the message of a line that is sent in fragments; nil if there is none
	err    error
}

// Header returns headers that nobody reads. The status of the answer is in its body.
func (m *messageWriter) Header() http.Header { return m.header }

// WriteHeader does nothing.
func (m *messageWriter) WriteHeader(int) {}

// Flush does nothing, because complete lines are sent at once.
func (m *messageWriter) Flush() {}

// Write sends the complete lines.
func (m *messageWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		line, after, whole := bytes.Cut(rest, []byte("\n"))
		m.line.Write(line)
		if whole {
			m.send()
		} else if m.line.Len() > fragmentBytes {
			m.sendFragment()
		}
		rest = after
	}
	return len(p), m.err
}

// fragmentBytes is the length beyond which a line is sent before it is complete.
const fragmentBytes = 64 << 10

// sendFragment sends what there is of the current line as a fragment, so that a long line is never held whole.
func (m *messageWriter) sendFragment() {
	if m.err == nil && m.long == nil {
		m.long, m.err = m.conn.Writer(m.ctx, websocket.MessageText)
	}
	if m.err == nil {
		_, m.err = m.long.Write(m.line.Bytes())
	}
	m.line.Reset()
}

// send sends the rest of a line.
func (m *messageWriter) send() {
	if m.long != nil {
		if m.sendFragment(); m.err == nil {
			m.err = m.long.Close()
		}
		m.long = nil
	}
	if m.err == nil && m.line.Len() > 0 {
		m.err = m.conn.Write(m.ctx, websocket.MessageText, m.line.Bytes())
	}
	m.line.Reset()
}
