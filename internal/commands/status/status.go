package status

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"peregrine/internal/seams/survey"
)

const defaultURL = "http://127.0.0.1:8222"

const usage = `
Usage: peregrine status [url] [--json] [--can-stop NAME]

Asks the monitoring port of any member about its whole cluster. Prints the
members with their release and last reload, the findings, and recent slow
events. The URL includes http_base_path. Default: ` + defaultURL + `

  --json           print the answer as JSON
  --can-stop NAME  instead name each stream that would lose its quorum or its
                   only copy if the server NAME stopped now

Exit status: 0 without findings, or if NAME can stop; 1 with findings, or if
NAME cannot stop; 2 without an answer.

`

// Exit statuses.
const (
	fine     = 0
	found    = 1
	noAnswer = 2
)

const (
	// patience is far more than a server waits for the other members.
	patience = 15 * time.Second
	// answerBytesMax has room for the names of all streams of a large server.
	answerBytesMax = 64 << 20
)

type options struct {
	target  string
	json    bool
	canStop string
}

// Main runs the sub-command and returns its exit status.
func Main(args []string, stdout, stderr io.Writer) int {
	o, err := parse(args)
	if errors.Is(err, flag.ErrHelp) {
		io.WriteString(stdout, usage)
		return fine
	}
	if err != nil {
		fmt.Fprintf(stderr, "peregrine status: %v\nRun \"peregrine help status\" for the usage.\n", err)
		return noAnswer
	}
	run := showStatus
	if o.canStop != "" {
		run = showStop
	}
	code, err := run(o, stdout)
	if err != nil {
		fmt.Fprintf(stderr, "peregrine status: %s\n", printable(err.Error()))
		return noAnswer
	}
	return code
}

func parse(args []string) (o options, err error) {
	flags := flag.NewFlagSet("status", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.BoolVar(&o.json, "json", false, "")
	flags.Func("can-stop", "", func(name string) error {
		if name == "" {
			return errors.New("the name is empty: is a variable not set?")
		}
		o.canStop = name
		return nil
	})
	for {
		if err := flags.Parse(args); err != nil || flags.NArg() == 0 {
			return o, err
		}
		switch arg := flags.Arg(0); {
		case arg == "help":
			return o, flag.ErrHelp
		case o.target != "":
			return o, errors.New("name one URL: any member answers for its cluster")
		case strings.TrimSpace(arg) == "":
			return o, errors.New("the URL is empty: is a variable not set?")
		}
		o.target = flags.Arg(0)
		args = flags.Args()[1:]
	}
}

func showStatus(o options, stdout io.Writer) (int, error) {
	var s survey.Status
	if err := o.fetch(nil, &s, &s.Server); err != nil {
		return 0, err
	}
	if o.json {
		printJSON(stdout, &s)
	} else {
		printStatus(stdout, &s)
	}
	if len(s.Findings) > 0 {
		return found, nil
	}
	return fine, nil
}

func showStop(o options, stdout io.Writer) (int, error) {
	var c survey.StopCheck
	if err := o.fetch(url.Values{"can-stop": {o.canStop}}, &c, &c.Server); err != nil {
		return 0, err
	}
	code := noAnswer
	if c.CanStop {
		code = fine
	} else if slices.ContainsFunc(c.Obstacles, func(o survey.Obstacle) bool { return !o.Unknown }) {
		code = found
	}
	if o.json {
		printJSON(stdout, &c)
	} else {
		printStop(stdout, &c, code)
	}
	return code, nil
}

// fetch decodes the page into body. server is the field of body that each real answer has.
func (o options) fetch(query url.Values, body any, server *string) error {
	target := cmp.Or(o.target, defaultURL)
	if !strings.Contains(target, "://") {
		target = "http://" + target
	}
	u, err := url.Parse(target)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") { // the error would repeat a password
		return errors.New("name the monitoring port, such as " + defaultURL)
	}
	u.Path = strings.TrimSuffix(strings.TrimSuffix(u.Path, "/"), "/statusz") + "/statusz"
	u.RawQuery = query.Encode()
	response, err := (&http.Client{Timeout: patience}).Get(u.String())
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, answerBytesMax))
	switch {
	case err != nil:
		return err
	case response.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s does not exist: the server is older than Peregrine 0.4, or the URL lacks its http_base_path", u.Redacted())
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s: %.300s", u.Redacted(), response.Status, strings.TrimSpace(string(text)))
	case json.Unmarshal(text, body) != nil || *server == "":
		return fmt.Errorf("%s is not the status page of a Peregrine server", u.Redacted())
	}
	return nil
}
