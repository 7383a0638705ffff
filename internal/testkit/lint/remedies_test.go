package lint

import (
	"go/ast"
	"go/token"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const remedyPackage = "internal/feature/diagnose/remedy"

// ofARemedy matches dangerous advice, which only package remedy may give.
var ofARemedy = regexp.MustCompile(`(?i)` + strings.Join([]string{
	`(\b(run|use|with):? "?|\()(holdfast|etcdctl) (serve"|compaction |alarm disarm|user passwd root|auth disable|` +
		`member (add|remove|replace|update|promote)|recover"|restore|upgrade finish|del )`,
	`"ch(mod|own) |\brm -`,
	`\brestore ((a|the|the last) (backup|snapshot|archive)|all members|both|it like|[\w -]+ from a (backup|snapshot))`,
	`\bmove (its |their |the |that |these |wrong )+(data|director|files|ones)[\w ]* (away|aside)`,
	`\b(start|restart) [^.;:]+ with (--force-new-cluster|--new-addresses|an empty)|\bstart (it|them) empty`,
	`\b(or|and|then|first) (compact|remove (it|them|the member|this member)|replace (it|the member|this member))\b`,
	`\bremove (the|its) file [A-Z%]|\bstop (all|the) (its |other )?members`,
}, "|"))

// keptAdvice has the beginnings of texts that match ofARemedy and stay, each with the reason.
var keptAdvice = map[string]string{
	"there is no other member from which the state": errorOfTheAPI,
	"the cluster has machine version %d, which":     errorOfTheAPI,
	"%v is not connected: start or remove it":       errorOfTheAPI,
	"%w: this needs version %d, and the cluster":    errorOfTheAPI,

	"%s moves to %s. Start it with --new-addresses":  stepOfACommand,
	"The log of %s reaches entry %d":                 stepOfACommand,
	"nothing was changed, because Holdfast may":      stepOfACommand,
	"%w. Nothing was changed: if the etcd has taken": stepOfACommand,

	"--follow would have no effect, because": "the member has checked that its cluster has no data to lose",

	"%w: it runs release %q": "only the log has this refusal; it states the cost, and test/stored takes that way",
}

const (
	errorOfTheAPI  = "errors of the API stay as they were released"
	stepOfACommand = "the operator has begun this procedure, and its command states the cost and asks"
)

// helpFields are the fields of a command whose texts are its help, which may name any command.
var helpFields = []string{"Use", "Short", "Long", "Example"}

// dangerousAdvice returns the texts of a file that match ofARemedy, by their positions.
func dangerousAdvice(f File) map[string]string {
	found := map[string]string{}
	ast.Inspect(f.syntax, func(n ast.Node) bool {
		if field, ok := n.(*ast.KeyValueExpr); ok {
			name, _ := field.Key.(*ast.Ident)
			return name == nil || !slices.Contains(helpFields, name.Name)
		}
		text := joinedText(n)
		if strings.Contains(text, " ") && ofARemedy.MatchString(text) {
			found[f.tokens.Position(n.Pos()).String()] = text
			return false
		}
		return true
	})
	return found
}

// No message repeats a remedy, or gives dangerous advice without a precondition and a cost.
func TestRemediesAreSaidOnce(t *testing.T) {
	tree, err := readTree(repository)
	if err != nil {
		t.Fatal(err)
	}
	unused := maps.Clone(keptAdvice)
	for _, f := range tree.files {
		isProduct := within(f.dir(), "cmd") || within(f.dir(), "internal") && !within(f.dir(), "internal/testkit")
		// The table of settings is the help of "serve".
		if !isProduct || f.syntax == nil || f.isTest() || f.dir() == remedyPackage || f.dir() == "internal/config" {
			continue
		}
	texts:
		for position, text := range dangerousAdvice(f) {
			for beginning := range keptAdvice {
				if strings.HasPrefix(text, beginning) {
					delete(unused, beginning)
					continue texts
				}
			}
			t.Errorf("%s says %q: state the fact, and attach a remedy", position, ofARemedy.FindString(text))
		}
	}
	for beginning := range unused {
		t.Errorf("the exception %q is no longer needed", beginning)
	}
}

func TestDangerousAdviceIsFound(t *testing.T) {
	for source, dangerous := range map[string]bool{
		`"the store is damaged; " + "restore a backup"`:           true,
		`"move the directory away, and start with an empty one"`:  true,
		`"free up space, or compact"`:                             true,
		`"it has run before (holdfast member remove %v)"`:         true,
		`"\"holdfast recover\" has replaced this history"`:        false,
		`command{Long: "Run \"holdfast recover\" on a survivor"}`: false,
	} {
		f := newTree(map[string]string{"a.go": "package a\nvar _ = " + source}).files[0]
		if found := dangerousAdvice(f); (len(found) > 0) != dangerous {
			t.Errorf("%s: found %v", source, found)
		}
	}
}

// Each remedy is named by a test that follows its printed steps.
func TestRemediesAreFollowed(t *testing.T) {
	tree, err := readTree(repository)
	if err != nil {
		t.Fatal(err)
	}
	var table, tests string
	for _, f := range tree.files {
		switch {
		case f.dir() == remedyPackage && !f.isTest():
			table += f.Content
		case f.isTest():
			tests += f.Content
		}
	}
	remedies := regexp.MustCompile(`(\w+) += &Remedy\{`).FindAllStringSubmatch(table, -1)
	if len(remedies) == 0 {
		t.Fatal("found no remedy")
	}
	for _, r := range remedies {
		if !strings.Contains(tests, "stepsOf(remedy."+r[1]+",") && !strings.Contains(tests, "func TestRemedy"+r[1]) {
			t.Errorf("no test takes the steps of remedy.%s from the printed output", r[1])
		}
	}
}

// joinedText returns the text of a string literal, or of a sum of them.
func joinedText(n ast.Node) (text string) {
	switch n := n.(type) {
	case *ast.BasicLit:
		text, _ = strconv.Unquote(n.Value) // a number has no text
	case *ast.BinaryExpr:
		if n.Op == token.ADD {
			text = joinedText(n.X) + joinedText(n.Y)
		}
	}
	return text
}
