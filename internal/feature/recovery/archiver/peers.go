package archiver

import (
	"context"
	"errors"
	"path"
	"time"

	"holdfast/internal/cluster/transport"
)

// CallTimeline is the peer call that asks which timeline a member has seen in an archive.
const CallTimeline = "timeline"

// A new member has no record of a timeline, so it cannot tell an archive that is not mounted from one that was never
// written. It asks the other members.

// peerTimeout limits the question to one member.
const peerTimeout = 2 * time.Second

// FolderForPeer is the node.CallHandler of CallTimeline. The request is a location. The response is the folder
// that this member has last seen there, or empty.
func (a *Archiver) FolderForPeer(_ context.Context, _ string, location []byte) ([]byte, error) {
	if path.Clean(string(location)) != path.Clean(a.Location) {
		return nil, nil
	}
	folder, err := a.savedFolder()
	return []byte(folder), err
}

// folderOfPeers returns a folder that another member has seen at a.Location, or "" if a majority knows none.
func (a *Archiver) folderOfPeers(ctx context.Context) (string, error) {
	if a.CallPeer == nil {
		return "", nil
	}
	members, _ := a.Node.Members(ctx, false) // only a linearizable list can fail
	lead := 0                                // of the voters that have responded over those that have not
	for _, m := range members {
		var folder []byte
		var err error
		if m.ID != a.Node.MemberID() {
			ctx, cancel := context.WithTimeout(ctx, peerTimeout)
			folder, err = a.CallPeer(ctx, m.ID, CallTimeline, []byte(a.Location))
			cancel()
		}
		_, refused := errors.AsType[*transport.RemoteError](err) // by a member without an archive
		switch {
		case len(folder) > 0:
			return string(folder), nil
		case m.Learner:
		case err == nil || refused:
			lead++
		default:
			lead--
		}
	}
	if lead <= 0 {
		return "", errors.New("too few members have said whether this cluster has an archive already")
	}
	return "", nil
}
