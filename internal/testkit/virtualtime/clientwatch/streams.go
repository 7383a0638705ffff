package clientwatch

import (
	"context"

	"google.golang.org/grpc"

	"holdfast/internal/testkit/virtualtime"
)

// DialOption keeps gRPC from repeating a stream of watches or keep-alives in virtual time.
//
// gRPC repeats a stream whose connection breaks before the first byte. It holds the stream's mutex until it has another
// connection. clientv3 uses such a stream from two goroutines, so the second one would wait for that mutex, and the
// clock would stand still. With this option the stream fails, and clientv3 opens a new one, as after any later break.
func DialOption() grpc.DialOption { return grpc.WithChainStreamInterceptor(openOnce) }

func openOnce(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer,
	options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	// Other streams have one goroutine, and their callers may rely on the retry.
	if err == nil && desc.ClientStreams && virtualtime.Active() {
		stream.Context() // disables retries, as grpc.ClientStream documents; grpc.WithDisableRetry spares this kind
	}
	return stream, err
}
