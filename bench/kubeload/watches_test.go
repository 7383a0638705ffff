package kubeload

import "testing"

func TestWatchedPrefixes(t *testing.T) {
	if n := len(watchedPrefixes); n != watchedTypes {
		t.Errorf("%d types are watched", n)
	}
}
