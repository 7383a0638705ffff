package doctor

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"

	"holdfast/internal/lib/shell"
)

// installedManual is where the packages put the manual.
const installedManual = "/usr/share/doc/holdfast/manual"

func isManualInstalled() bool {
	_, err := os.Stat(installedManual)
	return err == nil
}

// addManual adds the fact that says where the manual explains the verdict's finding. Only commands need it, because
// the console has links of its own.
func (f *facts) addManual(s *Summary) {
	if s.Verdict.Finding != "" && (len(f.responding()) > 0 || isManualInstalled()) {
		s.Facts = append(s.Facts, Fact{"Manual", shell.Text(f.findInManual(s.Verdict.Finding))})
	}
}

// findInManual returns a link to a finding's section at a member that has answered this client. If a browser can get
// the manual from none, it names the page of the static site, which a package may have installed.
func (f *facts) findInManual(id string) string {
	for _, p := range f.probes {
		if p.overview == nil || p.network != "tcp" || !p.details.GetServesManual() {
			continue
		}
		// The console is open to other machines only with TLS and users.
		local := p.hostname() == "localhost" || net.ParseIP(p.hostname()).IsLoopback()
		if open := local || p.secure && p.overview.AuthEnabled; !open {
			continue
		}
		link := url.URL{Scheme: "http", Host: p.host, Path: "/console/manual/finding/" + id}
		if p.secure {
			link.Scheme = "https"
		}
		return link.String()
	}
	page := strings.Replace(Section(id), ".md", ".html", 1)
	if isManualInstalled() {
		return "file://" + installedManual + "/" + page
	}
	return fmt.Sprintf(`manual/%s, which "holdfast man --html --dir=manual" writes`, page)
}
