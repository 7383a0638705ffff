package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"holdfast/internal/testkit/suites/table"
)

var (
	// setByTable matches a variable that a command of the table sets, and readByTest one that a test reads.
	setByTable = regexp.MustCompile(`\b([A-Z][A-Z0-9_]+)=`)
	readByTest = regexp.MustCompile(`(Getenv|LookupEnv|romEnv)\((t, )?"([A-Z][A-Z0-9_]+)"`)

	selectsTests = regexp.MustCompile(`^["']?--?(test\.)?(run|skip|short|list)\b`)

	readByScripts     = []string{"HELM_VERSION", "VERSION"}
	ordinaryVariables = []string{"HOME", "PATH"}
	// buildFlags may be in GOFLAGS. Others, such as -run, -short or -tags, could change the tests.
	buildFlags = []string{"-buildvcs", "-gcflags", "-mod", "-modcacherw", "-p", "-trimpath", "-vet"}
)

// refuseSettings returns an error if the environment could make a suite test less, or test another program.
func refuseSettings(all table.Table) error {
	code, err := exec.Command("git", "grep", "-ohE", readByTest.String(), "--",
		"*_test.go", "internal/testkit", ":!internal/testkit/suites").Output()
	if err != nil {
		return fmt.Errorf("this needs a checkout of git, whose tests it searches for their settings: %w", err)
	}
	var found []string
	known := slices.Clone(readByScripts)
	for _, match := range readByTest.FindAllStringSubmatch(string(code), -1) {
		known = append(known, match[3])
	}
	for _, s := range all {
		for _, match := range setByTable.FindAllStringSubmatch(s.Command, -1) {
			known = append(known, match[1])
		}
	}
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		isSetting := strings.HasPrefix(name, "HOLDFAST_") || slices.Contains(known, name)
		if isSetting && !slices.Contains(ordinaryVariables, name) {
			found = append(found, name)
		}
	}
	for flag := range strings.FieldsSeq(os.Getenv("GOFLAGS")) {
		if name, _, _ := strings.Cut(flag, "="); !slices.Contains(buildFlags, name) {
			found = append(found, flag+" in GOFLAGS")
		}
	}
	return refuse(found)
}

// refuseTestFlags returns an error if GOFLAGS leaves tests out. For everyday runs, it may have any other flag.
func refuseTestFlags() error {
	var found []string
	for flag := range strings.FieldsSeq(os.Getenv("GOFLAGS")) {
		if selectsTests.MatchString(flag) {
			found = append(found, flag+" in GOFLAGS")
		}
	}
	return refuse(found)
}

func refuse(found []string) error {
	if len(found) > 0 {
		return fmt.Errorf("unset %s, which could change what the suites test", strings.Join(found, ", "))
	}
	return nil
}

// requireRoot returns an error now if a suite would fail hours later for lack of root.
func requireRoot(chosen table.Table) error {
	i := slices.IndexFunc(chosen, func(s table.Suite) bool { return slices.Contains(s.Needs, "root") })
	if i >= 0 && os.Geteuid() != 0 {
		return fmt.Errorf("the suite %s needs root", chosen[i].Name)
	}
	return nil
}
