package kube

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// TestCachesFillFromStreams lets a real kube-apiserver write objects that fill many chunks of a
// RangeStream, and kills Holdfast halfway. Then a second apiserver starts. It must have read with
// RangeStream, and both must list exactly what was written.
func TestCachesFillFromStreams(t *testing.T) {
	if os.Getenv("KUBERNETES") == "" {
		t.Skip("make apiserver runs it")
	}
	s := startHoldfast(t, holdfast(t))
	first := startKubeAPIServer(t, s.endpoint)
	var version struct{ Minor string }
	if err := json.Unmarshal(must(first("get", "--raw=/version")), &version); err != nil {
		t.Fatal(err)
	}
	if must(strconv.Atoi(version.Minor)) < 37 {
		t.Skip("Kubernetes reads with RangeStream since 1.37; make apiserver builds that")
	}

	const objects = 120
	written, file := map[string]string{}, filepath.Join(t.TempDir(), "object")
	for i := range objects {
		if i == objects/2 {
			s.kill()
		}
		// The later objects replace some of the earlier ones. The sizes go up to 600 kB.
		name, text := fmt.Sprint("map-", i%(objects*3/4)), strings.Repeat(rand.Text(), 1+i*i*i%23_000)
		object := fmt.Sprintf(`{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": %q}, "data": {"text": %q}}`, name, text)
		if err := os.WriteFile(file, []byte(object), 0o600); err != nil {
			t.Fatal(err)
		}
		must(first("apply", "--server-side", "--validate=false", "--filename="+file))
		written[name] = text
	}
	must(first("delete", "configmap", "map-7"))
	delete(written, "map-7")

	before := streamsServed(t, s)
	second := startKubeAPIServer(t, s.endpoint)
	for i, kubectl := range []func(...string) ([]byte, error){first, second} {
		var list struct {
			Items []struct {
				Metadata struct{ Name string }
				Data     struct{ Text string }
			}
		}
		if err := json.Unmarshal(must(kubectl("get", "--raw=/api/v1/namespaces/default/configmaps")), &list); err != nil {
			t.Fatal(err)
		}
		listed := map[string]string{}
		for _, item := range list.Items {
			listed[item.Metadata.Name] = item.Data.Text
		}
		if !maps.Equal(listed, written) || len(list.Items) != len(written) {
			t.Errorf("apiserver %d lists %d objects, which are not the %d that were written", i+1, len(list.Items), len(written))
		}
	}
	streams := streamsServed(t, s) - before
	t.Logf("the second apiserver started with %d streams", streams)
	if streams == 0 {
		t.Error("it has not read with RangeStream")
	}
}

// streamsServed returns the number of successful calls of RangeStream since the server's start.
func streamsServed(t *testing.T, s *server) int {
	t.Helper()
	answer := must(http.DefaultClient.Do(must(http.NewRequestWithContext(t.Context(), http.MethodGet, s.endpoint+"/metrics", nil))))
	defer answer.Body.Close()
	line := regexp.MustCompile(`(?m)^grpc_server_handled_total{grpc_code="OK",grpc_method="RangeStream".*} (\d+)$`)
	if found := line.FindSubmatch(must(io.ReadAll(answer.Body))); found != nil {
		return must(strconv.Atoi(string(found[1])))
	}
	return 0
}
