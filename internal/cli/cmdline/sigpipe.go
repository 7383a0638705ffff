package cmdline

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// IgnoreBrokenPipe makes the process continue when the reader of its standard output or error has ended, for example
// because journald restarts. Later output is lost. By default, Go ends a process that writes to such a pipe, which is
// right for commands such as "holdfast get | head". Commands that run as a service, or copy without end, call this
// function. It changes the whole process, so packages for embedding must not call it.
func IgnoreBrokenPipe() {
	// Nothing reads the channel. Notify only makes the write return an error instead of ending the
	// process. Unlike signal.Ignore, child processes do not inherit it.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
}

// UntilSignal returns a context that ends at Ctrl-C or SIGTERM.
func UntilSignal(ctx context.Context) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
}
