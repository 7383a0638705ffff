package memlimit

import (
	"testing"
	"testing/fstest"
)

func TestMemoryHigh(t *testing.T) {
	const limit, text = 512 << 20, "536870912\n"
	for name, x := range map[string]struct {
		groups string
		files  map[string]string
		want   int64
	}{
		"no control groups":     {"", nil, 0},
		"a container":           {"0::/\n", map[string]string{"": text}, limit},
		"no limit":              {"0::/a\n", map[string]string{"a/": "max\n"}, 0},
		"the limit of a parent": {"0::/a.slice/b:c\n", map[string]string{"a.slice/b:c/": "1073741824", "a.slice/": text}, limit},
		"another group":         {"0::/a\n", map[string]string{"b/": text}, 0},
		"beside version 1":      {"4:memory:/b\n0::/a\n", map[string]string{"a/": text}, limit},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(x.groups)}}
		for dir, content := range x.files {
			root["sys/fs/cgroup/"+dir+"memory.high"] = &fstest.MapFile{Data: []byte(content)}
		}
		if got := memoryHigh(root); got != x.want {
			t.Errorf("%s: %d bytes, want %d", name, got, x.want)
		}
	}
}

func TestLimit(t *testing.T) {
	if got := Limit(); got < 64<<20 || got > 1<<50 {
		t.Errorf("this process may use %d bytes", got)
	}
}
