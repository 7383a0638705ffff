package health

import "strings"

// RefusalText is the message with which a member turns a gRPC call away. It is the only kind of text after which
// clientv3 repeats a write, and clientv3 compares all of it.
const RefusalText = "there is no connection available"

// IsRefusal reports whether the text of a client's error says that a running member has turned the call away: with
// RefusalText, by ending a stream, or with GOAWAY, for which grpc-go has two texts. A member sends GOAWAY when it stops.
func IsRefusal(text string) bool {
	for _, part := range []string{RefusalText, "this member is unhealthy", "the connection is draining", "server is draining the connection"} {
		if strings.Contains(text, part) {
			return true
		}
	}
	return false
}
