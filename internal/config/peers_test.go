package config

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestParsePeers(t *testing.T) {
	var many []string
	for i := range MaxPeers + 1 {
		many = append(many, fmt.Sprint("h", i))
	}
	for text, want := range map[string]string{
		"10.0.0.1, b.example:7000":         "10.0.0.1 https://10.0.0.1:2380;b.example:7000 https://b.example:7000;",
		"# all\r\na = https://h:1234\nb=h": "a https://h:1234;b https://h:2380;",
		"fd00::1,[fd00::2]:80,c=[::1]":     "fd00::1 https://[fd00::1]:2380;[fd00::2]:80 https://[fd00::2]:80;c https://[::1]:2380;",
		"a # first\rb # second\r":          "a https://a:2380;b https://b:2380;",
		"https://h:2380/":                  "h https://h:2380;",
		"a,b:observer":                     "a https://a:2380;b https://b:2380 observer;",
		"a,b=https://[::1]:80/:observer":   "a https://a:2380;b https://[::1]:80 observer;",
		"a,b:observers":                    "is invalid",
		"a:observer":                       "not marked as an observer",
		"# nobody":                         "at least one",
		"a=http://h:2380":                  "only https",
		"a=h,b=H":                          "each address once",
		"a=h,a=i":                          "each name",
		"0.0.0.0":                          "is invalid",
		"h:0":                              "is invalid",
		"h:65536":                          "is invalid",
		"https://h:2380/path":              "is invalid",
		"a b":                              "is invalid",
		"a=":                               "is invalid",
		"=h":                               "must not be empty",
		strings.Join(many, ","):            "at most 64",
	} {
		peers, err := ParsePeers(text)
		got := ""
		for _, p := range peers {
			if got += p.Name + " " + p.URL.String(); p.Observer {
				got += " observer"
			}
			got += ";"
		}
		if err == nil && got != want || err != nil && (!errors.Is(err, ErrValue) || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q gives %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestPeersBesideOtherSettings(t *testing.T) {
	for flags, want := range map[string]string{
		"--peers=a":                 "by their certificates",
		"--peers=a --peer-auto-tls": "by their certificates",
		"--peers=a --secret-file=s --peers-file=f":                                 "only one of them",
		"--peers=a --secret-file=s --discovery-srv=d":                              "leave out",
		"--peers=a --secret-file=s --max-learners=0":                               "begins as a learner",
		"--peers-file=f --initial-cluster=a=http://a:2380":                         "leave out",
		"--peers=a --peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=ca": "no certificate for it",
	} {
		if _, _, err := Parse("holdfast", strings.Fields(flags), nil, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", flags, err, want)
		}
	}
	if _, warnings, err := Parse("holdfast", []string{"--peers=", "--peers-remove-after=1m"}, nil, nil); err != nil || len(warnings) != 2 {
		t.Errorf("without a list: %q, %v", warnings, err)
	}
}

func TestTakePlace(t *testing.T) {
	for _, test := range []struct {
		flags, listen string
		want          string // name, directory, listen and advertised peer URLs, listen and advertised client URLs
	}{
		{"--peers=10.0.0.1", "10.0.0.1", "10.0.0.1 default.holdfast 10.0.0.1:2380 10.0.0.1:2380 10.0.0.1:2379,127.0.0.1:2379 10.0.0.1:2379"},
		{"--peers=a=h:7000 --name=a", "0.0.0.0", "a a.holdfast 0.0.0.0:7000 h:7000 0.0.0.0:6999 h:6999"},
		{"--peers=127.0.0.2", "127.0.0.2", "127.0.0.2 default.holdfast 127.0.0.2:2380 127.0.0.2:2380 127.0.0.2:2379 127.0.0.2:2379"},
		{"--peers=h:7000 --listen-peer-urls=https://0.0.0.0:2380 --listen-client-urls=http://0.0.0.0:80,http://localhost:81", "0.0.0.0",
			"h:7000 default.holdfast 0.0.0.0:2380 h:7000 http://0.0.0.0:80,http://localhost:81 http://h:80"},
		{"--peers=h --advertise-client-urls=https://front:1", "0.0.0.0", "h default.holdfast 0.0.0.0:2380 h:2380 0.0.0.0:2379 front:1"},
	} {
		for _, program := range []string{"holdfast", "etcd"} {
			c, _, err := Parse(program, append(strings.Fields(test.flags), "--secret-file=s"), nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			c.Derive() // as Start does
			peers, _ := ParsePeers(c.Value("peers"))
			_, err = c.TakePlace(peers[0], test.listen, test.listen == "10.0.0.1")
			got := strings.Join([]string{c.Name, c.DataDir, FormatURLs(c.ListenPeerURLs), FormatURLs(c.InitialAdvertisePeerURLs), FormatURLs(c.ListenClientURLs), FormatURLs(c.AdvertiseClientURLs)}, " ")
			if got = strings.NewReplacer("https://", "", ".etcd", ".holdfast").Replace(got); err != nil || got != test.want {
				t.Errorf("%s %s:\n got %s (%v)\nwant %s", program, test.flags, got, err, test.want)
			}
		}
	}
}
