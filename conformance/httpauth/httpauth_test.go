package httpauth

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"testing"

	paho "github.com/eclipse/paho.mqtt.golang"
	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// login has a user with a password, or a token, or a bearer JWT.
type login struct{ user, password, token, jwt string }

// protocol is a kind of client. Each call makes a new connection.
type protocol struct {
	// publish returns when the server has handled the message, and reports only a refused login.
	publish func(s *site, l login, subject, data string) error
	// subscribe returns the data of the messages. The channel is closed when the server ends the connection.
	subscribe func(s *site, l login, filter string) (<-chan string, error)
}

var (
	errLogin  = errors.New("login refused")
	errDenied = errors.New("subscription refused")
)

var protocols = map[string]protocol{
	"NATS":      natsProtocol(func(s *site) string { return s.Addr }),
	"WebSocket": natsProtocol(func(s *site) string { return s.Await(`Listening for websocket clients on (\S+)`)[1] }),
	"MQTT":      {mqttPublish, mqttSubscribe},
	"HTTP":      {httpPublish, httpSubscribe},
}

// eachProtocol runs a subtest for each protocol, one after the other.
func (s *site) eachProtocol(test func(s *site, d protocol)) {
	for name, d := range protocols {
		s.t.Run(name, func(t *testing.T) { test(s.in(t), d) })
	}
}

func natsProtocol(address func(*site) string) protocol {
	connect := func(s *site, l login, more ...nats.Option) (*nats.Conn, error) {
		more = append(more, nats.NoReconnect(), nats.Timeout(harness.Patience), nats.UserInfo(l.user, l.password), nats.Token(l.token),
			nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		if l.jwt != "" {
			more = append(more, nats.UserJWT(func() (string, error) { return l.jwt, nil }, func([]byte) ([]byte, error) { return nil, nil }))
		}
		nc, err := nats.Connect(address(s), more...)
		if err != nil {
			if !errors.Is(err, syscall.EPIPE) { // over WebSocket, the client answers the server's close
				contains(s.t, err.Error(), "Authorization Violation")
			}
			return nil, errLogin
		}
		s.t.Cleanup(nc.Close)
		return nc, nil
	}
	return protocol{
		publish: func(s *site, l login, subject, data string) error {
			nc, err := connect(s, l)
			if err == nil {
				harness.Must(s.t, nc.Publish(subject, []byte(data)))
				harness.Flush(s.t, nc)
			}
			return err
		},
		subscribe: func(s *site, l login, filter string) (<-chan string, error) {
			nc, err := connect(s, l)
			if err != nil {
				return nil, err
			}
			got := make(chan string, 100)
			sub := harness.Value(nc.Subscribe(filter, func(m *nats.Msg) { got <- string(m.Data) }))
			sub.SetClosedHandler(func(string) { close(got) })
			harness.Flush(s.t, nc)
			if errors.Is(nc.LastError(), nats.ErrPermissionViolation) {
				return nil, errDenied
			}
			return got, nil
		},
	}
}

func mqttConnect(s *site, l login, lost func()) (paho.Client, error) {
	o := paho.NewClientOptions().AddBroker(s.Await(`Listening for MQTT clients on (\S+)`)[1]).SetProtocolVersion(4).SetAutoReconnect(false)
	o.SetUsername(l.user).SetPassword(l.password + l.token + l.jwt).SetConnectTimeout(harness.Patience)
	if l.user == "" {
		o.SetUsername("any") // MQTT has no password without a user
	}
	c := paho.NewClient(o.SetConnectionLostHandler(func(paho.Client, error) { lost() }))
	if done := c.Connect(); done.Wait() && done.Error() != nil {
		contains(s.t, done.Error().Error(), "not Authorized")
		return nil, errLogin
	}
	s.t.Cleanup(func() { c.Disconnect(0) })
	return c, nil
}

var topicOf = strings.NewReplacer(".", "/", "*", "+").Replace

func mqttPublish(s *site, l login, subject, data string) error {
	lost := make(chan struct{})
	c, err := mqttConnect(s, l, func() { close(lost) })
	if err == nil {
		select {
		case <-c.Publish(topicOf(subject), 1, false, data).Done():
		case <-lost:
		}
	}
	return err
}

func mqttSubscribe(s *site, l login, filter string) (<-chan string, error) {
	got := make(chan string, 100)
	c, err := mqttConnect(s, l, func() { close(got) })
	if err != nil {
		return nil, err
	}
	done := c.Subscribe(topicOf(filter), 0, func(_ paho.Client, m paho.Message) { got <- string(m.Payload()) }).(*paho.SubscribeToken)
	done.Wait()
	if done.Error() != nil || done.Result()[topicOf(filter)] != 0 {
		return nil, errDenied
	}
	return got, nil
}

func (l login) header() string {
	if l.user != "" {
		return basic(l.user, l.password)
	}
	return bearer(l.token + l.jwt)
}

func httpPublish(s *site, l login, subject, data string) error {
	if s.do("PUT "+subjects+subject, data, l.header()).StatusCode == http.StatusUnauthorized {
		return errLogin
	}
	return nil
}

func httpSubscribe(s *site, l login, filter string) (<-chan string, error) {
	e, status := s.tryListen(subjects+url.PathEscape(filter)+"?format=text", l.header())
	if status == http.StatusUnauthorized {
		return nil, errLogin
	} else if e == nil {
		same(s.t, "status", status, http.StatusForbidden)
		return nil, errDenied
	}
	got := make(chan string, 100)
	go func() {
		for v := e.next(); v.name == "msg"; v = e.next() {
			got <- v.data
		}
		close(got)
	}()
	return got, nil
}
