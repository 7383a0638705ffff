package connect

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"holdfast/internal/lib/shell"

	clientv3 "go.etcd.io/etcd/client/v3"
	etcdcredentials "go.etcd.io/etcd/client/v3/credentials"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// If the time limit of a request expires while a large answer is arriving, gRPC reports the same error as for a member
// that does not answer. It only delivers complete answers. Therefore the client observes the bytes that its connections
// receive. It wraps the transport credentials, because a custom dialer would disable the proxy in HTTPS_PROXY.

// transferProgress is the progress of the large response that is being received.
type transferProgress struct {
	pages bool // the command has --limit

	mu       sync.Mutex
	expected int64 // size in bytes; 0 if no large answer is arriving
	received int64
}

// largeResponseBytes is the minimal size in bytes of an answer that is observed.
const largeResponseBytes = 64 << 10

// hint returns advice if an answer was arriving when the time limit expired, with an estimate of
// the time that it needs. Otherwise it returns "".
func (a *transferProgress) hint(waited time.Duration) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.expected == 0 || a.received == 0 {
		return ""
	}
	// Twice the time that the whole answer takes at this speed, rounded up to 10
	// s.
	enough := max(10*time.Second, time.Duration(2*float64(waited)*float64(a.expected)/float64(a.received)))
	enough = (enough + 10*time.Second - 1).Truncate(10 * time.Second)
	var or string
	if a.pages {
		or = ", or read in pages (--limit)"
	}
	return fmt.Sprintf("The member is sending a response of %s, of which %s arrived within %v. Use --command-timeout=%ds%s.",
		shell.Size(a.expected), shell.Size(a.received), waited, int(enough.Seconds()), or)
}

// dialOptions returns the dial options that wrap the transport credentials, to count the bytes of large
// responses as they arrive. It returns none if only some endpoints use TLS, because the library then chooses
// the credentials for each connection.
func (a *transferProgress) dialOptions(cfg *clientv3.Config, endpoints []string) []grpc.DialOption {
	var creds credentials.TransportCredentials
	for i, endpoint := range endpoints {
		scheme, _, _ := strings.Cut(endpoint, ":")
		secure := scheme == "https" || scheme == "unixs" || scheme != "http" && cfg.TLS != nil
		switch {
		case i > 0 && secure != (creds.Info().SecurityProtocol == "tls"):
			return nil
		case i > 0:
		case secure:
			creds = etcdcredentials.NewTransportCredential(cfg.TLS)
		default:
			creds = insecure.NewCredentials()
		}
	}
	if creds == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithTransportCredentials(observedCredentials{creds, a})}
}

// observedCredentials wraps the credentials of a client to observe its connections.
type observedCredentials struct {
	credentials.TransportCredentials
	progress *transferProgress
}

func (c observedCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, raw)
	if err != nil {
		return conn, info, err
	}
	return &observedConn{Conn: conn, progress: c.progress, messages: map[uint32]*partialMessage{}}, info, nil
}

func (c observedCredentials) Clone() credentials.TransportCredentials {
	return observedCredentials{c.TransportCredentials.Clone(), c.progress}
}

// observedConn decodes the HTTP/2 frames that a connection receives. gRPC servers do not pad them.
//
//	frame    length (3 bytes)  type (1)  flags (1)  stream (4)  payload
//	message  compressed (1 byte)  length (4)  content; the payload of the data frames of a stream, one after the other
type observedConn struct {
	net.Conn
	progress *transferProgress

	head     []byte // received bytes of the frame header
	left     int    // missing bytes of the payload
	data     *partialMessage
	stream   uint32
	messages map[uint32]*partialMessage // incomplete messages by stream
}

// partialMessage is the received part of a message.
type partialMessage struct {
	head  []byte
	left  int64
	large bool // counted in transferProgress
}

const (
	frameHeaderBytes   = 9
	frameData          = 0
	messageHeaderBytes = 5
)

func (c *observedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.decodeFrames(b[:n])
	return n, err
}

// decodeFrames follows the HTTP/2 frames in b, which may end anywhere, and passes the payload of DATA frames
// to decodeMessages.
func (c *observedConn) decodeFrames(b []byte) {
	for len(b) > 0 {
		if c.left == 0 {
			b = fillHeader(&c.head, b, frameHeaderBytes)
			if len(c.head) < frameHeaderBytes {
				return
			}
			// The header is: length (3 bytes), type (1), flags (1), stream id (4).
			c.left = int(c.head[0])<<16 | int(c.head[1])<<8 | int(c.head[2])
			c.stream = binary.BigEndian.Uint32(c.head[5:]) & (1<<31 - 1)
			if c.data = nil; c.head[3] == frameData && c.left > 0 {
				if c.data = c.messages[c.stream]; c.data == nil {
					c.data = &partialMessage{}
					c.messages[c.stream] = c.data
				}
			}
			c.head = c.head[:0]
			continue
		}
		n := min(c.left, len(b))
		if c.data != nil {
			c.decodeMessages(b[:n])
		}
		if b, c.left = b[n:], c.left-n; c.left == 0 && c.data != nil && c.data.left == 0 && len(c.data.head) == 0 {
			delete(c.messages, c.stream)
		}
	}
}

// decodeMessages follows the gRPC messages in the payload b, and reports the
// progress of large ones. Each begins with a byte for compression and four for
// its length.
func (c *observedConn) decodeMessages(b []byte) {
	m := c.data
	for len(b) > 0 {
		if m.left == 0 {
			b = fillHeader(&m.head, b, messageHeaderBytes)
			if len(m.head) < messageHeaderBytes {
				return
			}
			m.left, m.head = int64(binary.BigEndian.Uint32(m.head[1:])), m.head[:0]
			if m.large = m.left >= largeResponseBytes; m.large {
				c.progress.begin(m.left)
			}
			continue
		}
		n := min(m.left, int64(len(b)))
		b, m.left = b[n:], m.left-n
		if m.large {
			c.progress.add(n, m.left)
		}
	}
}

// fillHeader moves bytes from b to head until head has size bytes. It returns the rest of b.
func fillHeader(head *[]byte, b []byte, size int) []byte {
	n := min(size-len(*head), len(b))
	*head = append(*head, b[:n]...)
	return b[n:]
}

func (a *transferProgress) begin(expected int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.expected, a.received = expected, 0
}

// add records received bytes. left is the number of missing ones.
func (a *transferProgress) add(received, left int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.received += received; left == 0 {
		a.expected = 0
	}
}
