package durability

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

type object = map[string]any

// start runs a server with JetStream in a folder.
func start(t *testing.T, dir string, flags ...string) *harness.Server {
	t.Helper()
	return harness.Start(t, harness.Peregrine, append([]string{"-js", "-sd", dir, "-m", "-1"}, flags...)...)
}

// connect opens a connection that ends with the server.
func connect(url string) (*nats.Conn, error) {
	return nats.Connect(url, nats.NoReconnect(), nats.Timeout(harness.Patience))
}

func open(t testing.TB, server *harness.Server) *nats.Conn {
	t.Helper()
	nc, err := connect(server.URL())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// apiError is a refusal of the API, or of a published message.
type apiError struct {
	Code        int
	ErrCode     int `json:"err_code"`
	Description string
}

func (e *apiError) Error() string { return fmt.Sprintf("%d %d %s", e.Code, e.ErrCode, e.Description) }

// refusedFor tells whether err is a refusal with this code.
func refusedFor(err error, code int) bool {
	var refused *apiError
	return errors.As(err, &refused) && refused.ErrCode == code
}

// ask sends a request and decodes its answer. Errors: *apiError, and those of the connection.
func ask(nc *nats.Conn, subject string, request, answer any) error {
	body, ok := request.([]byte)
	if !ok && request != nil {
		var err error
		if body, err = json.Marshal(request); err != nil {
			return err
		}
	}
	m, err := nc.Request(subject, body, harness.Patience)
	if err != nil {
		return fmt.Errorf("%s: %w", subject, err)
	}
	var head struct{ Error *apiError }
	if err := json.Unmarshal(m.Data, &head); err != nil {
		return fmt.Errorf("%s answered %q: %w", subject, m.Data, err)
	}
	if head.Error != nil {
		return fmt.Errorf("%s: %w", subject, head.Error)
	}
	if answer != nil {
		return json.Unmarshal(m.Data, answer)
	}
	return nil
}

func api(nc *nats.Conn, endpoint string, request, answer any) error {
	return ask(nc, "$JS.API."+endpoint, request, answer)
}

// streamInfo and consumerInfo are what tests look at.
type streamInfo struct {
	State struct {
		Messages, Bytes uint64
		First           uint64 `json:"first_seq"`
		Last            uint64 `json:"last_seq"`
		Consumers       int    `json:"consumer_count"`
	}
}

type consumerInfo struct {
	AckFloor struct {
		Stream uint64 `json:"stream_seq"`
	} `json:"ack_floor"`
	AckPending int `json:"num_ack_pending"`
	Waiting    int `json:"num_waiting"`
	Pending    int `json:"num_pending"`
}

// message is one that a consumer delivered.
type message struct {
	*nats.Msg
	seq, deliveries uint64
}

// pull asks a consumer for messages until so many have come or the server says that there are
// no more. Each call has a subject of its own, so nothing comes that was meant for an earlier one.
func pull(nc *nats.Conn, stream, consumer string, batch int, expires time.Duration) (list []message, err error) {
	inbox := nats.NewInbox()
	sub, err := nc.SubscribeSync(inbox)
	if err != nil {
		return nil, err
	}
	defer func() { _ = sub.Unsubscribe() }()
	request := fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, expires)
	if expires == 0 {
		request = fmt.Appendf(nil, `{"batch":%d,"no_wait":true}`, batch)
	}
	if err := nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+stream+"."+consumer, inbox, request); err != nil {
		return nil, err
	}
	for len(list) < batch {
		m, err := sub.NextMsg(harness.Patience)
		if err != nil {
			return list, err
		}
		if status := m.Header.Get("Status"); status != "" {
			if status == "404" || status == "408" {
				return list, nil
			}
			return list, fmt.Errorf("pull from %s %s: %s %s", stream, consumer, status, m.Header.Get("Description"))
		}
		// $JS.ACK.<stream>.<consumer>.<deliveries>.<stream seq>.<consumer seq>.<time>.<pending>
		tokens := strings.Split(m.Reply, ".")
		if len(tokens) != 9 {
			return list, fmt.Errorf("reply subject %q", m.Reply)
		}
		deliveries, _ := strconv.ParseUint(tokens[4], 10, 64)
		seq, _ := strconv.ParseUint(tokens[5], 10, 64)
		list = append(list, message{m, seq, deliveries})
	}
	return list, nil
}

// healthz is the answer of the server's health check.
func healthz(t testing.TB, server *harness.Server) (status int, body string) {
	t.Helper()
	r, err := http.Get("http://" + server.Monitor + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return r.StatusCode, string(text)
}
