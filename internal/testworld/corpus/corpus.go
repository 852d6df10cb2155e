package corpus

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// Environ returns the variables that files of the corpus use, as "NAME=value".
func Environ() []string {
	return []string{
		"CORPUS_PORT=4223", "CORPUS_LIST=[a, b]", "CORPUS_NAME=from the environment",
		"CORPUS_CYCLE=$CORPUS_CYCLE", "CORPUS_BAD=[a",
	}
}

// Files returns the paths of the corpus, relative to testdata, which is the
// working directory.
func Files() ([]string, error) {
	entries, err := os.ReadDir("corpus")
	if err != nil {
		return nil, err
	}
	var files []string
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".conf") {
			files = append(files, "corpus/"+e.Name())
		}
	}
	return files, nil
}

// Outcome is a server's verdict on a file.
type Outcome struct {
	Accepted bool
	Digest   string   // "sha256:…" if accepted
	Lines    []string // reasons for refusing it, sorted
}

var digest = regexp.MustCompile(`\((sha256:[0-9a-f]{64})\)`)

// Parse converts the result of a binary with -t: its exit status and standard
// error. It drops lines about a crash inside nats-server's checker, because
// they say nothing about the file.
func Parse(exit int, stderr string) Outcome {
	if exit == 0 {
		o := Outcome{Accepted: true}
		if found := digest.FindStringSubmatch(stderr); found != nil {
			o.Digest = found[1]
		}
		return o
	}
	return Refused(strings.TrimPrefix(stderr, "nats-server: "))
}

// Refused is the outcome of a file that is refused with the given lines.
func Refused(text string) Outcome {
	var o Outcome
	for line := range strings.SplitSeq(text, "\n") {
		if line != "" && !strings.Contains(line, "runtime error: invalid memory address") {
			o.Lines = append(o.Lines, line)
		}
	}
	slices.Sort(o.Lines)
	return o
}

var locationPrefix = regexp.MustCompile(`^\S+\.conf:\d+:\d+: `)

// GoText matches the names of Go's types, packages and struct fields, which mean nothing to the author of a configuration.
var GoText = regexp.MustCompile(`interface (conversion|\{\})|\b(u?int(32|64)|float64|time\.Time|conf\.token|strconv)\b|` +
	`(got|expected|type) bool\b|map\[|%!|<nil>|0x[0-9a-f]{6}|runtime error|\b(Client|\w+\.)Advertise|'TrustedKeys'`)

// Compare returns an error if the outcomes differ, else nil. Their texts must be
// the same, line by line, with three exceptions: our line may name a place where
// nats-server names none, it may end with advice, and it has only the place in common
// with a line that shows Go's own names.
func Compare(reference, ours Outcome) error {
	if reference.Accepted != ours.Accepted {
		return fmt.Errorf("reference: %s; ours: %s", reference, ours)
	}
	if reference.Accepted {
		if reference.Digest != ours.Digest {
			return fmt.Errorf("digest of the reference %s; ours %s", reference.Digest, ours.Digest)
		}
		return nil
	}
	rest := slices.Clone(ours.Lines)
	for _, line := range reference.Lines {
		i := slices.IndexFunc(rest, func(our string) bool {
			if !locationPrefix.MatchString(line) && locationPrefix.MatchString(our) {
				our = locationPrefix.ReplaceAllString(our, "")
			}
			if GoText.MatchString(line) {
				return locationPrefix.FindString(our) == locationPrefix.FindString(line) && !slices.Contains(reference.Lines, our)
			}
			return our == line || strings.HasPrefix(our, line+": ") // with advice
		})
		if i < 0 {
			return fmt.Errorf("reference: %s; ours: %s", reference, ours)
		}
		rest = slices.Delete(rest, i, i+1)
	}
	if len(rest) > 0 {
		return fmt.Errorf("reference: %s; ours: %s", reference, ours)
	}
	return nil
}

// SameLines is a weaker Compare: both servers refuse the file, and name the
// same lines of files.
func SameLines(reference, ours Outcome) error {
	if reference.Accepted || ours.Accepted || !slices.Equal(reference.locations(), ours.locations()) {
		return fmt.Errorf("reference: %s; ours: %s", reference, ours)
	}
	return nil
}

var lineNumber = regexp.MustCompile(`^\S+\.conf:\d+|Parse error on line \d+`)

func (o Outcome) locations() []string {
	var all []string
	for _, line := range o.Lines {
		all = append(all, lineNumber.FindString(line))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (o Outcome) String() string {
	if o.Accepted {
		return "accepted"
	}
	return fmt.Sprintf("%q", o.Lines)
}
