package doctor

import (
	"errors"
	"net"
)

// AdviceStartServer is for a user who has named no cluster, and has no server on this machine. A new server must not
// take the port of a stopped member, because that member's clients would find an empty store.
const AdviceStartServer = "Start a server with \"holdfast serve\". " +
	"If this machine already has a member, start that member instead."

const adviceNoLocalServer = AdviceStartServer + "\n" +
	"To reach a cluster at other addresses, list its members in --endpoints.\n" +
	"If a member does not start, read its log and check its files: \"holdfast doctor --data-dir=DIRECTORY\"."

// adviceWithoutAnswers returns the advice for the finding that no endpoint answers.
func (f *facts) adviceWithoutAnswers() string {
	if f.defaultEndpoint {
		if failed, ok := errors.AsType[*net.OpError](f.endpoints[0].err); ok && failed.Op == "dial" {
			return adviceNoLocalServer
		}
	}
	return adviceNobodyAnswers
}
