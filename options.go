package peregrine

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"strconv"
	"strings"

	"peregrine/internal/assembly"
	"peregrine/internal/base/logging"
	"peregrine/internal/config"
	"peregrine/server"
)

// Options say how a server runs. The zero value is a server without JetStream on a free
// port of 127.0.0.1 that logs nothing.
type Options struct {
	// ConfigFile is the path of a configuration file. Config is the text of one, for a
	// program that has no file. Only one of them may be set.
	ConfigFile, Config string
	// Defaults is the text of a configuration whose top-level keys apply unless ConfigFile or Config has them.
	Defaults string

	// The other fields take precedence over the configuration.

	// Host is the address to listen on, Port the port for clients: -1 is any free one.
	// Without a configuration, "" is 127.0.0.1 and 0 is any free port. With one, they stand
	// for its values, whose defaults are those of nats-server: all addresses, and port 4222.
	// Defaults alone changes only the part of the address that it sets.
	Host string
	Port int
	// DontListen opens no port for clients, whatever Host, Port and the configuration say. Only this
	// process can connect, through InProcessConn. Other ports of a configuration, such as that for
	// monitoring, still open.
	DontListen bool
	// StoreDir turns JetStream on and is the folder for its data.
	StoreDir string
	// Log receives the server's log. It is written to from one goroutine. Without it, the
	// log goes where a configuration sends it, or nowhere.
	Log io.Writer
	// Logger receives the log instead, with levels. It gets debug lines if it accepts them at the start.
	Logger *slog.Logger

	// Import converts the data that nats-server has left in the store directory, once. The old files stay unchanged. Start
	// fails if a part is damaged, unless ImportAcceptLoss is set.
	Import, ImportAcceptLoss bool

	ServerName string
	// User and Password, or Token, are the credentials of all clients.
	User, Password, Token string
	// Authenticator decides about logins, in place of users, tokens and callouts.
	Authenticator server.Authenticator
	// TLS secures the connections of NATS clients. It replaces the certificates and protocol settings of the block tls.
	TLS *tls.Config
	// MaxPayload limits a message. MaxMemory and MaxStore limit all streams in memory and on disk. The unit is bytes.
	MaxPayload          int32
	MaxMemory, MaxStore int64
	// ClusterURL sets the address and the credentials for routes, like the flag --cluster: "nats://user:password@10.0.0.1:6222".
	// Routes has the URLs of other servers, separated by commas.
	ClusterName, ClusterURL, Routes string
}

// lineError is an error without the line end that messages about files have for the command line.
type lineError struct{ error }

func (e lineError) Error() string { return strings.TrimRight(e.error.Error(), "\n") }

func (e lineError) Unwrap() error { return e.error }

// configuration reads the configuration and puts the other fields on top of it.
func (o *Options) configuration() (c *config.Options, warnings []config.Problem, err error) {
	if err := o.check(); err != nil {
		return nil, nil, err
	}
	switch {
	case o.ConfigFile != "":
		c, warnings, err = config.Load(o.ConfigFile, config.Env{Defaults: o.Defaults})
	case o.Config != "" || o.Defaults != "":
		c, warnings, err = config.Parse(o.Config, "Options.Config", config.Env{Defaults: o.Defaults, AbsoluteIncludes: true})
		if err == nil && c.Empty() && len(warnings) > 0 && !onlyComments(o.Config) {
			err = errors.New(warnings[0].String()) // such as "{", which a file may contain
		}
	default:
		c = config.New()
	}
	if err == nil {
		err = c.ApplyFlags(o.flags(c), config.Env{})
	}
	if err == nil {
		err = o.override(c)
	}
	if err == nil {
		err = c.Complete()
	}
	if err != nil {
		return nil, nil, err
	}
	if j := c.JetStream; j != nil { // Complete would replace sizes that no file has set
		j.MaxMemory = cmp.Or(o.MaxMemory, j.MaxMemory)
		j.MaxStore = cmp.Or(o.MaxStore, j.MaxStore)
	}
	if missing := c.Missing(); len(missing) > 0 {
		return nil, nil, errors.New(missing[0])
	}
	return c, warnings, nil
}

func onlyComments(text string) bool {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") && !strings.HasPrefix(line, "//") {
			return false
		}
	}
	return true
}

// flags are the options of the command peregrine that o stands for.
func (o *Options) flags(c *config.Options) (all []config.Flag) {
	host := o.Host
	port := o.Port
	if o.ConfigFile == "" && o.Config == "" && !c.Given("listen") {
		if host == "" && !c.Given("host") {
			host = "127.0.0.1"
		}
		if port == 0 && !c.Given("port") {
			port = -1
		}
	}
	if host != "" {
		all = append(all, config.Flag{Name: "addr", Value: host})
	}
	if port != 0 {
		all = append(all, config.Flag{Name: "port", Value: strconv.Itoa(port)})
	}
	if o.StoreDir != "" {
		all = append(all, config.Flag{Name: "js", Value: "true"}, config.Flag{Name: "store_dir", Value: o.StoreDir})
	}
	for _, f := range []config.Flag{
		{Name: "name", Value: o.ServerName},
		{Name: "cluster_name", Value: o.ClusterName},
		{Name: "cluster", Value: o.ClusterURL},
		{Name: "routes", Value: o.Routes},
	} {
		if f.Value != "" {
			all = append(all, f)
		}
	}
	if o.User != "" || o.Token != "" { // the empty ones remove the credentials of the configuration
		all = append(all, []config.Flag{{Name: "user", Value: o.User}, {Name: "pass", Value: o.Password}, {Name: "auth", Value: o.Token}}...)
	}
	return all
}

// check refuses fields that contradict each other.
func (o *Options) check() error {
	switch {
	case o.ConfigFile != "" && o.Config != "":
		return errors.New("peregrine: ConfigFile and Config are both set; Defaults can be combined with either")
	case o.Log != nil && o.Logger != nil:
		return errors.New("peregrine: Log and Logger are both set")
	case (o.User == "") != (o.Password == ""):
		return errors.New("peregrine: User and Password need each other")
	case o.User != "" && o.Token != "":
		return errors.New("peregrine: User and Token are both set")
	case o.MaxPayload < 0 || o.MaxMemory < 0 || o.MaxStore < 0:
		return errors.New("peregrine: MaxPayload, MaxMemory or MaxStore is negative")
	case o.TLS != nil && len(o.TLS.Certificates) == 0 && o.TLS.GetCertificate == nil && o.TLS.GetConfigForClient == nil:
		return errors.New("peregrine: TLS has no certificate")
	}
	return nil
}

// override applies the fields that no flag stands for.
func (o *Options) override(c *config.Options) error {
	c.MaxPayload = cmp.Or(o.MaxPayload, c.MaxPayload)
	if (o.User != "" || o.Token != "") && len(c.AllUsers()) > 0 {
		return errors.New("peregrine: User or Token is set, and the configuration has a list of users")
	}
	if o.TLS == nil {
		return nil
	}
	if c.TLS == nil {
		c.TLS = new(config.TLS)
	}
	if c.TLS.Verify && o.TLS.ClientAuth != tls.RequireAndVerifyClientCert {
		return errors.New("peregrine: the configuration verifies client certificates, and TLS does not")
	}
	return nil
}

// adapt adds the values that no configuration can express.
func (o *Options) adapt(options *server.Options) {
	options.DontListen = o.DontListen
	options.Authenticator = o.Authenticator
	if o.TLS != nil {
		options.TLS.Custom = o.TLS
		options.TLS.Certificates = o.TLS.Certificates
		options.TLS.Verify = o.TLS.ClientAuth == tls.RequireAndVerifyClientCert
		options.TLS.IfGiven = o.TLS.ClientAuth == tls.VerifyClientCertIfGiven
	}
}

func (o *Options) logOptions(c *config.Options) logging.Options {
	options := assembly.LogOptions(c)
	if o.Logger != nil && o.Logger.Enabled(context.Background(), slog.LevelDebug) {
		options.Debug = true
	}
	return options
}

func (o *Options) openLog(c *config.Options, fatal func(text string)) (*logging.Logger, error) {
	options := o.logOptions(c)
	options.Fatal = fatal
	switch {
	case o.Logger != nil:
		return logging.NewSlog(o.Logger.Handler(), options), nil
	case o.Log != nil:
		return logging.New(o.Log, options), nil
	case options.File == "" && !options.Syslog && options.RemoteSyslog == "":
		return logging.New(io.Discard, options), nil
	}
	return logging.Open(options)
}
