package config

import (
	"cmp"
	_ "embed"
	"fmt"
	"io"
	"slices"
	"strings"
)

//go:embed testdata/markdown_head.txt
var documentationHead string

// Documentation writes docs/configuration.md.
func Documentation(w io.Writer) {
	fmt.Fprint(w, documentationHead)
	d := documentation{w: w, children: make(map[string][]*Option)}
	rows := Table()
	for i := range rows {
		o := &rows[i]
		parent := strings.TrimSuffix(strings.TrimSuffix(o.Path, o.Name()), ".")
		d.children[parent] = append(d.children[parent], o)
	}
	for _, part := range topSections() {
		fmt.Fprintf(w, "\n## %s\n", part.title)
		if part.intro != "" {
			fmt.Fprintf(w, "\n%s\n", part.intro)
		}
		list := slices.DeleteFunc(slices.Clone(d.children[""]), func(o *Option) bool { return !part.names[o.Path] })
		written := len(d.blocks)
		d.addBlocks(list)
		d.section(list)
		for _, path := range d.blocks[written:] {
			fmt.Fprintf(w, "\n### `%s`\n", path)
			d.section(d.children[path])
		}
	}
}

type topSection struct {
	title, intro string
	names        map[string]bool
}

// topSections returns the sections for options outside all blocks.
func topSections() []topSection {
	return []topSection{
		{"Clients", "", namesOf(clientOptions)},
		{"Monitoring and files", "", namesOf(monitorOptions)},
		{"Logging", "", namesOf(logOptions)},
		{"Limits", "", namesOf(limitOptions)},
		{"Authentication and TLS", "", namesOf(accessOptions)},
		{"Operator mode", "", namesOf(operatorOptions)},
		{"Clustering, JetStream and other protocols", "", namesOf(partOptions)},
		{"Peregrine-specific settings", "nats-server rejects a file that contains this block.", namesOf(peregrineOptions)},
	}
}

// namesOf is the set of the names of entries.
func namesOf(entries []entry[*Options]) map[string]bool {
	m := make(map[string]bool, len(entries))
	for _, e := range entries {
		m[e.name] = true
	}
	return m
}

// documentation is the state of writing the page.
type documentation struct {
	w        io.Writer
	children map[string][]*Option
	blocks   []string // paths of the blocks with a section of their own, in the order of the page
}

// inside returns the options directly in o.
func (d *documentation) inside(o *Option) (string, []*Option) {
	for _, path := range []string{o.Path, o.Path + "[]"} {
		if list := d.children[path]; len(list) > 0 {
			return path, list
		}
	}
	return "", nil
}

// addBlocks gives a section to each block in list and below it, unless an earlier section has all its keys.
func (d *documentation) addBlocks(list []*Option) {
	for _, o := range list {
		if path, keys := d.inside(o); len(keys) > 0 && d.blockWith(keys) == "" {
			d.blocks = append(d.blocks, path)
			d.addBlocks(keys)
		}
	}
}

// blockWith returns the path of the first section that describes all the keys, or "".
func (d *documentation) blockWith(keys []*Option) string {
	for _, path := range d.blocks {
		lacks := func(o *Option) bool { return !slices.ContainsFunc(d.children[path], o.readsLike) }
		if !slices.ContainsFunc(keys, lacks) {
			return path
		}
	}
	return ""
}

// readsLike reports whether one row can describe both options.
func (o *Option) readsLike(other *Option) bool {
	return slices.Equal(o.spellings(), other.spellings()) && o.Doc == other.Doc && o.Range == other.Range &&
		o.defaultText() == other.defaultText() && o.reloadText() == other.reloadText()
}

func (o *Option) spellings() []string { return append([]string{o.Name()}, o.Aliases...) }

// section writes a table of the options that work, and then the names of the others by their reason.
func (d *documentation) section(list []*Option) {
	var working []*Option
	var reasons []string
	names := make(map[string][]string)
	for _, o := range list {
		var reason string
		switch {
		case o.Ignored != "":
			reason = "Unused, because " + o.Ignored
		case o.Part.Missing():
			reason = "Rejected at startup, because Peregrine does not support " + string(o.Part)
		default:
			working = append(working, o)
			continue
		}
		if names[reason] == nil {
			reasons = append(reasons, reason)
		}
		names[reason] = append(names[reason], o.spellings()...)
	}
	if len(working) > 0 {
		d.table(working)
	}
	for _, reason := range reasons {
		fmt.Fprintf(d.w, "\n%s: %s.\n", reason, codeList(names[reason], ", "))
	}
}

func (d *documentation) table(list []*Option) {
	fmt.Fprint(d.w, "\n| Key | Values | Default | Meaning |\n|---|---|---|---|\n")
	for _, o := range list {
		meaning := o.Doc
		if o.Reload == Partly {
			meaning += " Reload: " + o.ReloadNote + "."
		}
		fmt.Fprintf(d.w, "| %s | %s | %s | %s |\n", codeList(o.spellings(), "<br>"), cell(d.values(o)), cell(defaultCell(o)), cell(meaning))
	}
	if rule := reloadRule(list); rule != "" {
		fmt.Fprintf(d.w, "\n%s.\n", rule)
	}
}

// reloadRule says which options of a table a reload can change. It returns "" if none needs a restart.
func reloadRule(list []*Option) string {
	names := make(map[Reload][]string)
	for _, o := range list {
		names[o.Reload] = append(names[o.Reload], o.Name())
	}
	switch live, fixed := append(names[Live], names[Partly]...), names[Restart]; {
	case len(fixed) == 0:
		return ""
	case len(live) == 0:
		return "Changes require a restart"
	case len(fixed) <= len(live):
		return "Changing " + codeList(fixed, ", ") + " requires a restart"
	default:
		return "A reload can change only " + codeList(live, ", ")
	}
}

// usualRanges say no more than the name of the type and the head of the page do.
var usualRanges = []string{
	"", "true or false", "true, false", "any string", "any strings", "URLs", "a host name or address", "a path", "a path, relative to the working directory",
	"bytes, with suffixes such as k, MB or GiB", "a port, -1 for any, or a quoted host:port", `a string such as "10s"`, `a string such as "2m"`,
	`a string such as "10s" or "2m"; an integer is seconds, with a warning`, "see the keys of `authorization.users`",
}

// spelledOut are the types whose range names each kind of value again.
var spelledOut = []string{
	"duration or `always`", "integer or percentage", "integer, percentage or `headers`", "boolean or `optional`",
	"string or list of integers", "path or JWT, or list of them",
}

// withoutKeysBelow removes the words that a link to the section of a block replaces.
var withoutKeysBelow = strings.NewReplacer("; or see the keys below", "", ", or see the keys below", "", " or see the keys below", "",
	"see the keys below; ", "", "see the keys below", "")

// values describes the type and the range of an option. The type of a block links to its keys.
func (d *documentation) values(o *Option) string {
	kind, accepted := o.Type, o.Range
	if kind == kindTexts {
		kind = "strings"
	}
	if _, keys := d.inside(o); len(keys) > 0 {
		path := d.blockWith(keys)
		kind, accepted = fmt.Sprintf("[%s](#%s)", kind, anchor(path)), withoutKeysBelow.Replace(accepted)
		var absent []string
		for _, key := range d.children[path] {
			if !slices.ContainsFunc(keys, key.readsLike) {
				absent = append(absent, key.Name())
			}
		}
		if len(absent) > 0 {
			kind += " without " + codeList(absent, ", ")
		}
	}
	switch {
	case slices.Contains(usualRanges, accepted):
		return kind
	case accepted == "-1 (any free port) to 65535":
		return "port"
	case kind == kindText || kind == kindInt || slices.Contains(spelledOut, kind):
		return accepted // the range shows the type
	}
	return kind + ": " + accepted
}

// defaultCell is empty for an option that is off or absent by default.
func defaultCell(o *Option) string {
	switch value := cmp.Or(o.Default, o.Standard); {
	case value == "false" || o.Unset == "none":
		return ""
	case value != "":
		return "`" + value + "`"
	}
	return o.Unset
}

// anchor returns the link target of a heading.
func anchor(path string) string {
	return strings.NewReplacer(".", "", "[", "", "]", "", "`", "").Replace(strings.ToLower(path))
}

func codeList(words []string, separator string) string {
	return "`" + strings.Join(words, "`"+separator+"`") + "`"
}

func cell(text string) string { return strings.ReplaceAll(text, "|", `\|`) }
