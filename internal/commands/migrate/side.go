package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/jetstream/api"
)

// Endpoint tells how to connect to one side.
type Endpoint struct {
	// URL may have a user and a password, or a token. Commas separate the servers of a cluster.
	URL string
	// These are names of files.
	Credentials, NKey, Certificate, Key, Authority string
	// TLSFirst begins with the TLS handshake.
	TLSFirst bool
	// InboxPrefix replaces _INBOX.
	InboxPrefix string
}

func (e *Endpoint) options() (list []nats.Option, err error) {
	if e.Credentials != "" {
		list = append(list, nats.UserCredentials(e.Credentials))
	}
	if e.NKey != "" {
		key, err := nats.NkeyOptionFromSeed(e.NKey)
		if err != nil {
			return nil, err
		}
		list = append(list, key)
	}
	if e.Certificate != "" || e.Key != "" {
		list = append(list, nats.ClientCert(e.Certificate, e.Key))
	}
	if e.Authority != "" {
		list = append(list, nats.RootCAs(e.Authority))
	}
	if e.TLSFirst {
		list = append(list, nats.TLSHandshakeFirst())
	}
	if e.InboxPrefix != "" {
		list = append(list, nats.CustomInboxPrefix(e.InboxPrefix))
	}
	return list, nil
}

// side is the connection to the source or the target.
type side struct {
	*nats.Conn
	name   string
	domain string // of its JetStream
	// alive ends when the server refuses a subject, because no later request would get an answer.
	alive context.Context
}

// clientName is the name of both connections.
const clientName = "peregrine migrate"

func connect(ctx context.Context, name string, e Endpoint) (*side, error) {
	options, err := e.options()
	if err != nil {
		return nil, fmt.Errorf("the %s: %w", name, err)
	}
	alive, refuse := context.WithCancelCause(ctx)
	conn, err := nats.Connect(e.URL, append(options, nats.Name(clientName), nats.MaxReconnects(-1), nats.Timeout(requestTime),
		nats.ReconnectWait(retryPause), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			if errors.Is(err, nats.ErrPermissionViolation) {
				refuse(err)
			}
		}))...)
	if err != nil {
		refuse(nil)
		return nil, fmt.Errorf("cannot connect to the %s: %w", name, withoutURL(err))
	}
	return &side{Conn: conn, name: name, alive: alive}, nil
}

// withoutURL hides a URL that cannot be parsed, because it may have a password.
func withoutURL(err error) error {
	if _, is := errors.AsType[*url.Error](err); is {
		return errors.New("its URL is invalid")
	}
	return err
}

const (
	requestTime = 15 * time.Second
	retryTime   = time.Minute // of a side that does not answer
	retryPause  = 250 * time.Millisecond
)

// errUnsteady means that an answer lacks something, probably during an election.
var errUnsteady = errors.New("the answer is incomplete")

// passing reports whether the same request may succeed later.
func passing(err error) bool {
	for _, kind := range []error{context.DeadlineExceeded, nats.ErrNoResponders, nats.ErrReconnectBufExceeded, errUnsteady,
		api.ErrClusterNotAvail, api.ErrClusterNotLeader, api.ErrStreamOffline, api.ErrConsumerOffline, api.ErrStreamTooManyRequests} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

// retry calls try until it succeeds, fails for good, or retryTime is over.
func (s *side) retry(try func() error) error {
	for end := time.Now().Add(retryTime); ; {
		err := try()
		if !passing(err) || time.Now().After(end) {
			return err
		}
		if err := sleep(s.alive, retryPause); err != nil {
			return err
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// send makes one request.
func (s *side) send(subject string, body []byte, patience time.Duration) ([]byte, error) {
	ctx, stop := context.WithTimeout(s.alive, patience)
	defer stop()
	m, err := s.RequestWithContext(ctx, subject, body)
	if err != nil {
		return nil, cmp.Or(context.Cause(s.alive), err)
	}
	return m.Data, nil
}

// decode reads an answer of the API into response, which may be nil. Errors: *api.Error if the answer has one.
func decode(text []byte, response any) error {
	var r api.Response
	if err := json.Unmarshal(text, &r); err != nil {
		return err
	}
	if r.Error != nil {
		return r.Error
	}
	if response == nil {
		return nil
	}
	return json.Unmarshal(text, response)
}

const apiPrefix = "$JS.API."

// askOnce makes one request to the API. request may be nil.
func (s *side) askOnce(subject string, request, response any) (err error) {
	var text []byte
	if request != nil {
		text, err = json.Marshal(request)
	}
	if err == nil {
		text, err = s.send(apiPrefix+subject, text, requestTime)
	}
	if err == nil {
		err = decode(text, response)
	}
	if err != nil {
		return fmt.Errorf("the %s: %s: %w", s.name, subject, err)
	}
	return nil
}

// ask is askOnce with retries.
func (s *side) ask(subject string, request, response any) error {
	return s.retry(func() error { return s.askOnce(subject, request, response) })
}

// checkJetStream fails at once if the account has no JetStream.
func (s *side) checkJetStream() error {
	var info struct{ Domain string }
	err := s.askOnce("INFO", nil, &info)
	if errors.Is(err, nats.ErrNoResponders) {
		return fmt.Errorf("the %s has no JetStream for this user", s.name)
	}
	if passing(err) {
		err = s.ask("INFO", nil, &info)
	}
	s.domain = info.Domain
	return err
}

// described is the info of a stream or consumer. It keeps the text of the configuration, so that the target refuses
// options which this program does not know.
type described[Info any] struct {
	info   Info
	config json.RawMessage
}

func (d *described[Info]) UnmarshalJSON(text []byte) error {
	var raw struct{ Config json.RawMessage }
	err := errors.Join(json.Unmarshal(text, &d.info), json.Unmarshal(text, &raw))
	d.config = raw.Config
	return err
}

// stream is a stream at one moment.
type stream struct {
	api.StreamInfo
	configText json.RawMessage
	// consumers are ordered by name. They are valid only if listed is set.
	consumers []*api.ConsumerInfo
	listed    bool
	// restoredTTLs means that the target has applied the TTLs of messages, although the stream does not.
	restoredTTLs bool
}

// page is a part of a list of streams or consumers.
type page[Info any] struct {
	api.Paged
	Streams, Consumers []described[Info]
	Missing            []string
	Offline            map[string]string
}

// list returns all pages of a list. It fails if the list lacks a name that is wanted.
func list[Info any](s *side, subject string, wanted func(name string) bool) (all []described[Info], err error) {
	err = s.retry(func() error {
		all = nil
		for offset, total, absent := 0, -1, 0; ; {
			var p page[Info]
			if err := s.askOnce(subject, api.PagedRequest{Offset: offset}, &p); err != nil {
				return err
			}
			missing := slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(p.Missing, maps.Keys(p.Offline)))))
			if i := slices.IndexFunc(missing, wanted); i >= 0 {
				return fmt.Errorf("the %s: %s: %w: %q is offline", s.name, subject, errUnsteady, missing[i])
			}
			all = append(append(all, p.Streams...), p.Consumers...)
			absent += len(missing)
			if offset += p.Limit; (total >= 0 && total != p.Total) || ((offset >= p.Total || p.Limit <= 0) && len(all)+absent < p.Total) {
				return fmt.Errorf("the %s: %s: %w", s.name, subject, errUnsteady)
			}
			if total = p.Total; offset >= total || p.Limit <= 0 {
				return nil
			}
		}
	})
	return all, err
}

// streams returns the wanted streams by name.
func (s *side) streams(wanted func(name string) bool) (map[string]*stream, error) {
	all, err := list[api.StreamInfo](s, "STREAM.LIST", wanted)
	streams := map[string]*stream{}
	for _, d := range all {
		if wanted(d.info.Config.Name) {
			streams[d.info.Config.Name] = &stream{StreamInfo: d.info, configText: d.config}
		}
	}
	return streams, err
}

// stream returns a stream with its consumers.
func (s *side) stream(name string) (*stream, error) {
	var d described[api.StreamInfo]
	if err := s.ask("STREAM.INFO."+name, nil, &d); err != nil {
		return nil, err
	}
	st := &stream{StreamInfo: d.info, configText: d.config}
	return st, s.listConsumers(st)
}

func (s *side) listConsumers(st *stream) error {
	all, err := list[api.ConsumerInfo](s, "CONSUMER.LIST."+st.Config.Name, func(string) bool { return true })
	if err != nil {
		return err
	}
	st.consumers = nil
	st.listed = true
	for i, d := range all {
		if _, unknown, err := api.ReadStored[api.ConsumerConfig](d.config); err != nil || unknown != "" || d.info.Config == nil {
			return fmt.Errorf("the %s: this version cannot copy the consumer %q: %s", s.name, d.info.Name,
				cmp.Or(unknown, "its configuration is invalid"))
		}
		all[i].info.Config.Name = d.info.Name
		st.consumers = append(st.consumers, &all[i].info)
	}
	slices.SortFunc(st.consumers, func(a, b *api.ConsumerInfo) int { return cmp.Compare(a.Name, b.Name) })
	return nil
}

func (st *stream) consumer(name string) *api.ConsumerInfo {
	i, found := slices.BinarySearchFunc(st.consumers, name, func(c *api.ConsumerInfo, name string) int { return cmp.Compare(c.Name, name) })
	if !found {
		return nil
	}
	return st.consumers[i]
}

// expires reports whether the stream loses messages without a client.
func (st *stream) expires() bool {
	return st.Config.MaxAge > 0 || st.Config.AllowMsgTTL || st.restoredTTLs
}

func (st *stream) averageSize() uint64 { return st.State.Bytes / max(st.State.Msgs, 1) }
