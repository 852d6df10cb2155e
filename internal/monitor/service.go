package monitor

import (
	"encoding/json"
	"errors"
	"fmt"
)

// Services returns the names of the services that Answer knows: first the services
// about the server, then those about one account.
func Services() (server, account []string) {
	for _, e := range endpoints {
		switch {
		case e.service == "":
		case e.ofAccount:
			account = append(account, e.service)
		default:
			server = append(server, e.service)
		}
	}
	return server, account
}

var (
	// ErrOptions means that the options of a request are not valid JSON.
	ErrOptions = errors.New("monitor: bad options")
	// ErrSilent means that this server must not answer the request.
	ErrSilent = errors.New("filtered response")
)

// optionsError is ErrOptions with a text for the client.
type optionsError struct{ error }

func (optionsError) Is(target error) bool { return target == ErrOptions }

// Answer makes the body of a service, ready for JSON. account is empty for services about
// the server; otherwise the answer contains nothing of other accounts, whatever options
// ask for. options are JSON or empty; they are borrowed.
//
// Errors: ErrOptions, ErrSilent. The text of any other error is sent to the client.
func (m *Monitor) Answer(service, account string, options []byte) (any, error) {
	for i := range endpoints {
		e := &endpoints[i]
		if e.service != service || e.ofAccount != (account != "") {
			continue
		}
		q := e.request()
		if len(options) > 0 {
			if err := json.Unmarshal(options, q); err != nil {
				return nil, optionsError{err}
			}
		}
		if e.ofAccount {
			q.(restricted).restrict(account)
		}
		return q.answer(m)
	}
	return nil, fmt.Errorf("no such service: %s", service)
}
