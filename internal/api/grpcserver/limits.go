package grpcserver

import "time"

// Limits of a connection. Each comment gives the reason and what happens beyond the limit. The
// error codes are those of RFC 9113, section 7.
const (
	// The time for the TLS handshake, the preface and the first SETTINGS. Then the connection is closed.
	prefaceTimeout = 10 * time.Second
	// The time for the last write on a connection, and for reading what the client still sends.
	closeTimeout = time.Second
	// The time for a client to read its last answers from a server that stops.
	lastAnswerTimeout = 20 * time.Second

	// The largest frame that is accepted. This is the smallest maximum that HTTP/2 allows (section
	// 4.2). FRAME_SIZE_ERROR.
	maxFrameBytes = 16 << 10
	// The largest frame that is sent, if the client accepts it.
	largestFrame = 64 << 10
	// The number of CONTINUATION frames in a block of headers. The compressed block may also be at most one frame
	// larger than MaxHeaderListBytes. This stops the CONTINUATION flood attack. ENHANCE_YOUR_CALM.
	maxContinuations = 16

	// The flow-control window of a connection, for data that was not read from the socket yet. It limits no memory,
	// because the reader returns the credit at once. The windows of the calls limit memory.
	connectionWindow = 16 << 20
	// The window of a call, which is the initial one of HTTP/2 (section 6.9.2). A larger message
	// gets credit for the rest of its length at once.
	callWindow = 64<<10 - 1
	// The window of each call on a connection that sends large requests. It exceeds the default limit of a request. A
	// connection that buffers over maxWideBytes, or sends a still larger message, has callWindow for narrowTime.
	wideWindow   = 2 << 20
	maxWideBytes = 4 << 20
	narrowTime   = time.Minute
	// The credit for messages larger than a window, for each connection. Further messages wait for credit.
	maxLargeBytes = 32 << 20
	// The bytes of requests that a connection has received and no handler has taken. A call that
	// exceeds the limit is answered with RESOURCE_EXHAUSTED.
	maxBufferedBytes = 256 << 20

	// The bytes of copied answers that are kept for a client that does not read. Beyond them, its new calls wait.
	maxCopiedBytes = 16 << 20
	// The bytes of answers to frames, and of errors, that may wait for a client that does not read. ENHANCE_YOUR_CALM.
	maxUnreadBytes = 8 << 20
	// The queued bytes of a streaming call. Beyond them, SendMsg blocks.
	maxQueuedBytes = 64 << 10
	// The number of lazy messages of a connection up to which they are read in pieces of batchBytes.
	// Beyond it, a piece has maxQueuedBytes.
	maxLargePieces = 4

	// For an HTTP request other than a gRPC call: the queued bytes of its answer
	// beyond which Write blocks, which is also the largest piece that is added to them; the size of
	// the buffer before the first write; and the time for the client to read the end of the answer.
	maxHTTPQueuedBytes = 16 << 10
	httpBufferBytes    = 4 << 10
	lastReadTimeout    = 2 * time.Minute
	// A connection that has carried plain HTTP requests is drained when it was without a request for so long.
	idleTimeout = 2 * time.Minute

	// Frames in one second that have no use: pings, settings, empty data, priorities, windows of closed streams, frames
	// of unknown types. Each call that the client opens allows four more. ENHANCE_YOUR_CALM.
	maxUselessFrames = 10_000
	// Calls that a client may cancel in one second, in addition to the number of its open calls.
	// This stops the rapid reset attack (CVE-2023-44487). ENHANCE_YOUR_CALM.
	maxResets = 10_000

	// The number of header sets that a connection caches, and the size of the headers of the largest.
	maxCachedHeaders     = 16
	maxCachedHeaderBytes = 8 << 10
	// Idle worker goroutines. Further ones are started when they are needed, and end after their call.
	maxIdleWorkers = 256
)
