package keyspace

import (
	"context"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/cli/terminal"
	"holdfast/internal/lib/shell"
)

// write restores the keys that the preview has chosen, in transactions of limited size, and prints the command that
// undoes this.
func (u *undeletion) write(ctx context.Context) error {
	w := keyWriter{client: u.client, maxKeys: u.maxTxnOps}
	err := u.eachDiff(ctx, func(d keyDiff) error {
		if !d.chosen {
			return nil
		}
		one := &keyWrite{key: string(d.key()), modRevision: d.current.GetModRevision(),
			value: string(d.old.GetValue()), deletes: d.old == nil}
		if d.withLease {
			one.lease = d.old.GetLease()
		}
		return w.add(ctx, one)
	})
	if err == nil {
		err = w.flush(ctx)
	}
	s := &terminal.Writer{Out: output.Prose(u.cmd)}
	if w.conflicts > 0 {
		s.Printf("Keys skipped, because somebody else changed them meanwhile: %d.\n", w.conflicts)
	}
	if w.unknown > 0 {
		s.Printf("The last write had no answer. Its %s may have been written, and no command undoes that.\n", shell.Count(w.unknown, "key"))
	}
	if w.written > 0 {
		s.Printf("Keys written or deleted: %d. To take it back:\n%s\n", w.written, u.undoCommand(w.revisions))
	}
	if s.Err == nil { // also after a failure, because some keys may have been written
		s.Err = u.printJSON(&w)
	}
	if err != nil {
		hint := u.limitHint(ctx, &w, err) + "To write the rest: " + u.commandAt(u.request.Revision)
		return &cmdline.Error{Code: cmdline.ExitFailed, Err: connect.PlainError(ctx, err), Hint: hint}
	}
	return s.Err
}

// printJSON prints what w has written, if JSON was asked for.
func (u *undeletion) printJSON(w *keyWriter) error {
	result := output.Object{"fromRevision": u.request.Revision, "written": w.written, "conflicts": w.conflicts,
		"unknown": w.unknown}
	if w.written > 0 {
		result["undo"] = u.undoCommand(w.revisions)
	}
	return output.ResultIfJSON(u.cmd, result)
}
