package doctor

import (
	"errors"
	"net"
)

// adviceNoLocalServer is for a user who has named no cluster, and finds no server on this machine.
const adviceNoLocalServer = "{remedy:start-server}\n" +
	"If this machine has a member, start that one with its usual settings. If it runs, its log says what it waits for. " +
	"To reach a cluster at other addresses, list its members in --endpoints. Then check again: \"holdfast status\".\n" +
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
