package status

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"peregrine/internal/seams/survey"
)

const defaultURL = "http://127.0.0.1:8222"

const usage = `
Usage: peregrine status [url] [options]

Asks the monitoring port of any member about its whole cluster. Prints the
members with their release and last reload, the findings, and recent slow
events. The URL includes http_base_path. Default: ` + defaultURL + `

  --json           print the answer as JSON
  --can-stop NAME  instead name each stream that would lose its quorum or its
                   only copy if the server NAME stopped now. For servers that
                   stop together, repeat it, or separate the names by commas.
  --wait TIME      with --can-stop: ask again until the servers can stop, for
                   at most this time, such as 10m
  --tlsca FILE     trust these certificate authorities instead of the system's

Exit status: 0 without findings, or if the servers can stop; 1 with findings,
or if they cannot stop; 2 without an answer.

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
	// retryPause is the time between two questions of --wait.
	retryPause = time.Second
)

type options struct {
	target  string
	json    bool
	canStop []string
	wait    time.Duration
	roots   *x509.CertPool // nil: those of the system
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
	if len(o.canStop) > 0 {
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
		if slices.Contains(strings.Split(name, ","), "") {
			return errors.New("the name is empty: is a variable not set?")
		}
		o.canStop = append(o.canStop, name)
		return nil
	})
	flags.DurationVar(&o.wait, "wait", 0, "")
	flags.Func("tlsca", "", func(file string) (err error) {
		o.roots, err = readRoots(file)
		return err
	})
	for {
		if err := flags.Parse(args); err != nil {
			return o, err
		}
		if flags.NArg() == 0 {
			return o, o.check()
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

func (o options) check() error {
	switch {
	case o.wait < 0:
		return errors.New("--wait is negative")
	case o.wait > 0 && len(o.canStop) == 0:
		return errors.New("--wait needs --can-stop")
	case o.roots != nil && !strings.HasPrefix(strings.ToLower(o.target), "https://"):
		return errors.New("--tlsca needs a URL that begins with https://")
	}
	return nil
}

func readRoots(file string) (*x509.CertPool, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return nil, errors.New("the file has no certificate in PEM format")
	}
	return roots, nil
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
	// Release 0.4.0 would ignore a second parameter. It rejects a list.
	query := url.Values{"can-stop": {strings.Join(o.canStop, ",")}}
	for end := time.Now().Add(o.wait); ; time.Sleep(min(retryPause, time.Until(end))) {
		c = survey.StopCheck{}
		err := o.fetch(query, &c, &c.Server)
		late := !time.Now().Before(end)
		if err != nil && (late || !mayPass(err)) {
			return 0, err
		}
		if c.CanStop || late {
			break
		}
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

// mayPass reports whether an error may come from a server that restarts.
func mayPass(err error) bool {
	_, unreachable := errors.AsType[*url.Error](err)
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return unreachable && !untrusted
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
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: o.roots}, DisableKeepAlives: true}
	response, err := (&http.Client{Timeout: patience, Transport: transport}).Get(u.String())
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
