package main

import (
	"os/exec"
	"strings"
	"testing"
)

// CI turns a skip into a failure, unless the list allows its message.
func TestSkipsInCI(t *testing.T) {
	for message, want := range map[string]string{
		"by design: grpc-go has no such option":  "skip",
		"make s3 runs this test":                 "skip",
		"it needs etcd: apt install etcd-server": "fail",
		"":                                       "fail",
	} {
		const passed = "pass\t1\tx TestA\t\n"
		gate := exec.Command("../../../scripts/skips.sh")
		gate.Stdin = strings.NewReader(passed + "skip\t0\tx TestB\t" + message + "\n")
		out, err := gate.CombinedOutput()
		if !strings.HasPrefix(string(out), passed+want+"\t0\tx TestB\t") || (err != nil) != (want == "fail") {
			t.Errorf("the skip %q gives %q, %v", message, out, err)
		}
	}
}
