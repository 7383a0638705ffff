package rows

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"holdfast/bench/stats"
	"holdfast/internal/testkit/launch"
)

// reloadFiles is the number of files of the row load-to-reload. Each load changes all of them.
const reloadFiles = 300

// loadToReload measures the time from the start of "holdfast load" until "holdfast export --follow" runs its command.
// That includes the 200 ms for which the follower waits for more changes.
func loadToReload(ctx context.Context, t *trial) ([]figure, error) {
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	dir, err := os.MkdirTemp(t.dir, "reload")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	command := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, t.system.Binary, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOLDFASTCTL_ENDPOINTS="+v.ClientURL(), "HOLDFASTCTL_COMMAND_TIMEOUT=1m")
		return cmd
	}
	follower := command("export", "/config/", "etc", "--follow", "--", "cat", "etc/current/0")
	launch.Tie(follower)
	output, err := follower.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := follower.Start(); err != nil {
		return nil, err
	}
	defer func() { cancel(); _ = follower.Wait() }() // it is killed
	lines := bufio.NewScanner(output)
	var loads, reloads []time.Duration
	for round := range 1 + t.scale.Pairs {
		content := fmt.Sprintf("round %d", round)
		if err := writeConfig(filepath.Join(dir, "config"), content+"\n"); err != nil {
			return nil, err
		}
		began := time.Now()
		if said, err := command("load", "config", "/config/").CombinedOutput(); err != nil {
			return nil, fmt.Errorf("load: %w\n%s", err, said)
		}
		loaded := time.Since(began)
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "round ") { // the follower's own lines
		}
		if lines.Text() != content { // so each load has exactly one reload
			return nil, fmt.Errorf("the reload of %s has seen %q", content, lines.Text())
		}
		if round > 0 { // the first includes the start of the follower
			loads, reloads = append(loads, loaded), append(reloads, time.Since(began))
		}
	}
	slices.Sort(loads)
	slices.Sort(reloads)
	return []figure{
		{metric: "load p50", unit: "ms", value: stats.Milliseconds(stats.Percentile(loads, 0.5))},
		{metric: "until the reload p50", unit: "ms", value: stats.Milliseconds(stats.Percentile(reloads, 0.5))},
	}, v.Stop(syscall.SIGTERM)
}

// writeConfig gives all files of the row the same content.
func writeConfig(dir, content string) error {
	err := os.MkdirAll(dir, 0o700)
	for i := range reloadFiles {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), []byte(content), 0o600))
	}
	return err
}
