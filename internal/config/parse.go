package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/lib/invariant"
)

// The errors of Parse. Each error that Parse returns matches one of them with errors.Is. Its text
// is complete sentences that say what to do.
var (
	// ErrHelp means that help was requested. The caller should call Help and exit with status 0.
	ErrHelp = errors.New("help was asked for")
	// ErrUnknown means that a flag or key is not a setting.
	ErrUnknown = errors.New("unknown setting")
	// ErrValue means that a value is not allowed.
	ErrValue = errors.New("value not allowed")
	// ErrFile means that the configuration file cannot be read.
	ErrFile = errors.New("configuration file cannot be read")
)

// settingError is an error with one of the kinds above.
type settingError struct {
	kind error
	text string
	// cause is the underlying error of the system, or nil.
	cause error
	// line is the line in the configuration file, or 0.
	line int
}

func (r *settingError) Error() string { return r.text }

func (r *settingError) Unwrap() []error {
	if r.cause == nil {
		return []error{r.kind}
	}
	return []error{r.kind, r.cause}
}

func valueError(format string, args ...any) error {
	return &settingError{kind: ErrValue, text: fmt.Sprintf(format, args...)}
}

func unknownError(format string, args ...any) error {
	return &settingError{kind: ErrUnknown, text: fmt.Sprintf(format, args...)}
}

// invalidValue returns the error for a value of this setting. from names the source of the value, or is
// empty for a flag.
func (s Setting) invalidValue(value, from, complaint string) error {
	if from != "" {
		from = " (from " + from + ")"
	}
	return valueError("--%s is %q%s, but %s", s.Name, value, from, complaint)
}

// rawValue is a value as it was found.
type rawValue struct {
	text   string
	source Source
	// from describes the environment variable or file. It is empty for a flag.
	from string
}

// place says where the value of the setting name was found, for a warning.
func (v rawValue) place(name string) string {
	if v.source == FromFile {
		return name + " in " + v.from
	}
	return cmp.Or(v.from, "--"+name)
}

// Parse reads the settings of a server. program is the name under which it was called; only "etcd"
// makes a difference: it selects etcd's defaults (C5). args are the arguments after the program's name (and after
// "serve"). environ has the form of os.Environ. readFile reads the configuration file, if there is one.
//
// The error is ErrHelp, ErrUnknown, ErrValue or ErrFile, and the Config is then not usable. If the
// version is requested, only Config.Version is set. The order of the warnings is fixed.
func Parse(program string, args, environ []string, readFile func(path string) ([]byte, error)) (Config, []Warning, error) {
	flags, deprecated, err := scanFlags(args)
	if err != nil {
		return Config{}, nil, err
	}
	c := Config{Program: program}
	if v, ok := flags["version"]; ok {
		s := c.setting("version")
		if complaint := s.decode(v.text); complaint != "" {
			return Config{}, nil, s.invalidValue(v.text, "", complaint)
		}
		if c.Version {
			return c, nil, nil
		}
	}
	env, warnings := scanEnvironment(environ, flags)
	values := merge(flags, env)
	c.lost = misspeltProtections(environ)

	path := values["config-file"]
	if path.text != "" {
		alone := map[string]rawValue{"config-file": path}
		warnings = append(warnings, normalize(alone)...)
		path = alone["config-file"]
		values["config-file"] = path
	}
	if path.text == "" {
		warnings = append(applyDeprecated(values, deprecated, flags), warnings...)
		c.overridden = overriddenVariable(flags, environ)
	} else {
		if ignored := ignoredNames(merge(flags, deprecated), env); len(ignored) > 0 {
			warnings = append(warnings, Warning(fmt.Sprintf("The settings come from the file %s; these are ignored: %s.",
				path.text, strings.Join(ignored, ", "))))
		}
		c.lost = append(overriddenProtections(values, path.text), c.lost...)
		var more []Warning
		values, more, err = c.readSettings(path.text, readFile, program == etcdProgram)
		warnings = append(warnings, more...)
		if err != nil {
			return Config{}, warnings, err
		}
	}

	warnings = append(warnings, normalize(values)...)
	if c.AsEtcd() {
		warnings = append(warnings, acceptLikeEtcd(values)...)
	}
	if err := c.fill(values); err != nil {
		return Config{}, warnings, err
	}
	c.ConfigFile = path.text
	c.sources["config-file"] = path.source
	if err := c.checkRows(values); err != nil {
		return Config{}, warnings, err
	}
	warnings = append(warnings, c.complete()...)
	if err := c.checkCombinations(); err != nil {
		return Config{}, warnings, err
	}
	return c, warnings, nil
}

// Default returns the default settings of a program.
func Default(program string) Config {
	c, _, err := Parse(program, nil, nil, nil)
	invariant.Check(err == nil, "the defaults are refused: %v", err)
	return c
}

// fill decodes the values, and the defaults of all other settings. Defaults that refer to others are set later.
func (c *Config) fill(values map[string]rawValue) error {
	c.sources = make(map[string]Source, len(values))
	for _, s := range c.settings() {
		if v, ok := values[s.Name]; ok && v.source != FromDefault {
			if complaint := s.decode(v.text); complaint != "" {
				return s.invalidValue(v.text, v.from, complaint)
			}
			c.sources[s.Name] = v.source
			continue
		}
		if d := s.DefaultFor(c.Program); !strings.Contains(d, "${") {
			complaint := s.decode(d)
			invariant.Check(complaint == "", "the default of --%s is refused: it %s", s.Name, complaint)
		}
	}
	return nil
}

// merge returns the values of flags and env together. A flag has precedence (C2).
func merge(flags, env map[string]rawValue) map[string]rawValue {
	values := maps.Clone(env)
	maps.Copy(values, flags)
	return values
}

// ignoredNames lists the flags and variables that a configuration file overrides, for a warning.
func ignoredNames(flags, env map[string]rawValue) []string {
	var names []string
	for _, values := range []map[string]rawValue{flags, env} {
		for name, v := range values {
			if name != "config-file" && name != "version" {
				names = append(names, v.place(name))
			}
		}
	}
	slices.Sort(names)
	return names
}

// scanFlags finds the flags among the arguments, without decoding their values. It accepts the forms of Go's package
// flag: one or two dashes, and a value after = or as the next argument. A bool may lack a value. The last one of
// duplicate flags counts. Flags with a former name are returned in deprecated.
func scanFlags(args []string) (flags, deprecated map[string]rawValue, err error) {
	flags, deprecated = map[string]rawValue{}, map[string]rawValue{}
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		if arg != "" && withoutLineEnd(arg) == "" {
			continue // a line end from a script with Windows line ends
		}
		name := strings.TrimPrefix(strings.TrimPrefix(arg, "-"), "-")
		if arg == "--" && len(args) == 0 {
			break
		}
		if name == arg || name == "" {
			if arg == "--" {
				arg = args[0] // the stray argument follows it
			}
			return nil, nil, unknownError("%q is not a flag: flags begin with --, and a bool that is false is written "+
				"--flag=false. See --help.", arg)
		}
		name, value, hasValue := strings.Cut(name, "=")
		name = withoutLineEnd(name)
		if name == "help" || name == "h" {
			return nil, nil, ErrHelp
		}
		s, ok := lookup(name)
		into, gate := flags, ""
		if !ok {
			s, gate, ok = deprecatedSetting(name)
			into = deprecated
		}
		if !ok && obsoleteSettings[name] != "" {
			if name == "proxy" && !hasValue && len(args) > 0 {
				value, args = args[0], args[1:]
			}
			if on, err := strconv.ParseBool(value); value == "off" || err == nil && !on {
				continue // the feature does not exist, so it is off
			}
		}
		switch {
		case !ok:
			return nil, nil, unknownName("--", name)
		case hasValue:
		case s.Kind == Bool || gate != "":
			value = "true"
		case len(args) == 0:
			return nil, nil, valueError("--%s needs a value: write --%s=value.", name, name)
		default:
			value, args = args[0], args[1:]
		}
		into[name] = rawValue{text: value, source: FromFlag}
	}
	return flags, deprecated, nil
}

// scanEnvironment finds the settings in the environment. As in etcd, an empty variable counts as
// absent. flags are the settings from flags, for warnings about variables that they override.
func scanEnvironment(environ []string, flags map[string]rawValue) (map[string]rawValue, []Warning) {
	found := map[string]string{}
	for _, pair := range environ {
		name, value, _ := strings.Cut(pair, "=")
		if value != "" && (strings.HasPrefix(name, holdfastPrefix) || strings.HasPrefix(name, etcdPrefix)) {
			found[name] = value
		}
	}
	env := map[string]rawValue{}
	var warnings []Warning
	for _, s := range table() {
		winner := ""
		if _, ok := flags[s.Name]; ok {
			winner = "--" + s.Name
		}
		for _, name := range s.Environment() {
			value, ok := found[name]
			delete(found, name)
			switch {
			case !ok:
			case s.Name == "version":
				warnings = append(warnings, Warning(name+" is set and ignored: --version is a flag only."))
			case winner != "":
				warnings = append(warnings, Warning(fmt.Sprintf("%s is set and ignored: %s takes precedence.", name, winner)))
			case withoutLineEnd(value) == "": // an empty variable counts as absent
			default:
				winner = name
				source := FromHoldfastEnvironment
				if strings.HasPrefix(name, etcdPrefix) {
					source = FromEtcdEnvironment
				}
				env[s.Name] = rawValue{text: value, source: source, from: name}
			}
		}
	}
	deprecated := map[string]rawValue{}
	for _, name := range slices.Sorted(maps.Keys(found)) {
		setting := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(name, etcdPrefix)), "_", "-")
		s, _, ok := deprecatedSetting(setting)
		_, hidden := flags[s.Name]
		switch {
		case !ok && isServiceVariable(name, found[name]):
		case !ok:
			warnings = append(warnings, unknownVariable(name))
		case withoutLineEnd(found[name]) == "":
		case hidden:
			warnings = append(warnings, Warning(fmt.Sprintf("%s is set and ignored: --%s takes precedence.", name, s.Name)))
		default:
			deprecated[setting] = rawValue{text: found[name], source: FromEtcdEnvironment, from: name}
		}
	}
	return env, append(warnings, applyDeprecated(env, deprecated, maps.Clone(env))...)
}
