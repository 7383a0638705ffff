package grpcproxy

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/seed"
	"holdfast/internal/testkit/servertest"
)

// firstResponse opens a watch of the key "k" from a revision. It returns the revisions of the events in the first
// response that has any, and that of its header.
type firstResponse func(ctx context.Context, from int64) (events []int64, header int64)

// A client that loses its stream after each response, and resumes after that response's header, gets every event
// (watch.W8). That holds at a member, through the proxy, and with JSON.
func TestResumeAfterHeader(t *testing.T) {
	endpoint := servertest.Start(t).Endpoint()
	direct := dial(t, endpoint)
	_, throughProxy := proxied(t, endpoint, Options{})
	var ledger []int64
	for len(ledger) < 12 {
		key := []string{"k", "other"}[seed.Rand(t).IntN(2)]
		value := strings.Repeat("v", 100_000+seed.Rand(t).IntN(200_000))
		if r := must[*clientv3.PutResponse](t)(direct.Put(t.Context(), key, value)); key == "k" {
			ledger = append(ledger, r.Header.Revision)
		}
	}
	for name, watch := range map[string]firstResponse{
		"member": overGRPC(t, direct), "proxy": overGRPC(t, throughProxy), "JSON": overJSON(t, endpoint),
	} {
		var got []int64
		responses := 0
		for from := int64(1); from <= ledger[len(ledger)-1]; responses++ {
			ctx, cancel := context.WithTimeout(t.Context(), servertest.WaitTimeout)
			events, header := watch(ctx, from)
			cancel()
			got, from = append(got, events...), header+1
		}
		if !slices.Equal(got, ledger) || responses < 2 {
			t.Errorf("%s: got %v in %d responses, want %v in several", name, got, responses, ledger)
		}
	}
}

func overGRPC(t *testing.T, client *clientv3.Client) firstResponse {
	return func(ctx context.Context, from int64) (events []int64, header int64) {
		watcher := clientv3.NewWatcher(client)
		defer watcher.Close()
		r := <-watcher.Watch(ctx, "k", clientv3.WithRev(from))
		if len(r.Events) == 0 {
			t.Fatalf("no events from revision %d: %v", from, r.Err())
		}
		for _, e := range r.Events {
			events = append(events, e.Kv.ModRevision)
		}
		return events, r.Header.Revision
	}
}

func overJSON(t *testing.T, endpoint string) firstResponse {
	url := "http://" + strings.TrimPrefix(endpoint, "http://") + "/v3/watch"
	return func(ctx context.Context, from int64) (events []int64, header int64) {
		body := strings.NewReader(fmt.Sprintf(`{"create_request":{"key":"aw==","start_revision":%d}}`, from))
		request := must[*http.Request](t)(http.NewRequestWithContext(ctx, http.MethodPost, url, body))
		response := must[*http.Response](t)(http.DefaultClient.Do(request))
		defer response.Body.Close()
		var line struct {
			Result struct {
				Header struct {
					Revision int64 `json:",string"`
				}
				Events []struct {
					KV struct {
						ModRevision int64 `json:"mod_revision,string"`
					}
				}
			}
		}
		for lines := json.NewDecoder(response.Body); len(line.Result.Events) == 0; {
			if err := lines.Decode(&line); err != nil {
				t.Fatal(err)
			}
		}
		for _, e := range line.Result.Events {
			events = append(events, e.KV.ModRevision)
		}
		return events, line.Result.Header.Revision
	}
}
