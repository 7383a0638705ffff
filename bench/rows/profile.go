package rows

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"holdfast/internal/testkit/launch"
)

// profileLength is the usual length of a profile. It starts with the load.
const profileLength = 5 * time.Second

// profiled starts CPU profiles of a system's members, if they are enabled. The first member is the
// leader. The returned function waits for the profiles.
func (t *trial) profiled(ctx context.Context, members []*launch.Member) func() error {
	return t.profiledFor(ctx, profileLength, members)
}

// profiledFor does the same for a load whose first seconds differ from the rest.
func (t *trial) profiledFor(ctx context.Context, length time.Duration, members []*launch.Member) func() error {
	if t.profile == "" || !t.system.Ours {
		return func() error { return nil }
	}
	errs := make([]error, len(members))
	var wait sync.WaitGroup
	for i, v := range members {
		name := fmt.Sprintf("%s-%s-follower-%d.pprof", t.system.Name, t.row, i)
		if i == 0 {
			name = fmt.Sprintf("%s-%s.pprof", t.system.Name, t.row)
		}
		wait.Go(func() { errs[i] = saveProfile(ctx, v, length, filepath.Join(t.profile, name)) })
	}
	return func() error {
		wait.Wait()
		for _, err := range errs {
			if err != nil {
				return fmt.Errorf("take a profile: %w", err)
			}
		}
		return nil
	}
}

func saveProfile(ctx context.Context, v *launch.Member, length time.Duration, path string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet,
		fmt.Sprintf("%s/debug/pprof/profile?seconds=%d", v.ClientURL(), int(length.Seconds())), nil)
	if err != nil {
		return err
	}
	client := new(http.Client)
	if v.TLS != nil {
		client.Transport = &http.Transport{TLSClientConfig: v.TLS.Client, DisableKeepAlives: true}
	}
	answer, err := client.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	content, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", answer.Status, content)
	}
	if err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o600)
}
