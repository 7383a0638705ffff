package archive

import (
	"context"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
	"holdfast/internal/storage/store"
)

// Jump is the rise of the revision by "holdfast recover". The cluster has no change between the two revisions. A
// restore usually adds whole billions, which readers recognise. A recovery adds any number, so it is recorded.
type Jump struct{ From, To ident.Revision }

// JumpKey is that of a local record of a recovered store. It holds From and To in decimal digits, with a space between.
var JumpKey = store.LocalKey("archive-jump")

const jumpName, jumpMagic = "jump", "HFREJUMP"

// WriteJump records the jump after which the timeline begins.
func (tl *Timeline) WriteJump(ctx context.Context, j Jump) error {
	body := codec.AppendUint64s(nil, uint64(j.From), uint64(j.To))
	return tl.Objects().Put(ctx, tl.join(jumpName), encodeRecord(jumpMagic, body))
}

// ReadJump returns what WriteJump has recorded. The result is zero if the record is missing or damaged. Readers then
// report a gap or ask which timeline is meant, so they never give a wrong answer.
func (tl *Timeline) ReadJump(ctx context.Context) (Jump, error) {
	in, err := tl.readRecord(ctx, tl.join(jumpName), jumpMagic, 16)
	j := Jump{ident.Revision(in.Uint64()), ident.Revision(in.Uint64())}
	if in.Failed {
		return Jump{}, IgnoreUnusable(err)
	}
	return j, nil
}
