package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// failure is an error with its HTTP status. Its JSON has the form of the errors of the JetStream API.
type failure struct {
	Code        int    `json:"code"`
	ErrCode     int    `json:"err_code,omitempty"` // of JetStream
	Description string `json:"description"`
	Data        []byte `json:"data,omitempty"` // the payload of a service's error
	retryAfter  time.Duration
	answer      []byte // the error as the server has written it, if that is JSON of this form
	busy        bool   // JetStream may have room later
}

func (f *failure) Error() string { return f.Description }

func failf(status int, format string, args ...any) *failure {
	return &failure{Code: status, Description: fmt.Sprintf(format, args...)}
}

// failureOf returns err as a failure. Other errors are those of a session that has ended.
func failureOf(err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	return errSessionEnded
}

// body returns the JSON for a response or an event.
func (f *failure) body() []byte { return encode(map[string]*failure{"error": f}) }

// encode is json.Marshal for values that can always be encoded.
func encode(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return text
}

var (
	errSessionEnded = failf(http.StatusServiceUnavailable,
		"the server has ended the session; it is unknown whether the request has taken effect")
	errNotSent      = failf(http.StatusServiceUnavailable, "the server has ended the session before the request was sent")
	errNoSession    = failf(http.StatusServiceUnavailable, "the server has no memory or file descriptors for another client, or is stopping")
	errLeaving      = failf(http.StatusServiceUnavailable, "the server is stopping")
	errNoResponders = failf(http.StatusServiceUnavailable, "nobody listens on the subject")
	errNoJetStream  = failf(http.StatusServiceUnavailable, "JetStream is not enabled, or does not answer")
	errTimeout      = failf(http.StatusGatewayTimeout, "no answer has come in time; the request may have taken effect")
	errUnhealthy    = failf(http.StatusServiceUnavailable, "the server is not ready, or makes no progress")
	errAbandoned    = failf(http.StatusServiceUnavailable,
		"the client has closed its side, so the server has stopped waiting; the request may have taken effect")
	errBadAnswer = failf(http.StatusBadGateway, "the answer does not come from JetStream")
)

// Error codes of JetStream.
const (
	codeNoResources    = 10023
	codeConsumersMax   = 10026
	codeNoMessage      = 10037
	codeNoStream       = 10059
	codeWrongSequence  = 10071
	codeDeliverCycle   = 10081
	codeNoLimits       = 10120 // the account has no tier for that number of replicas
	codeWrongSequence2 = 10164 // in a cluster, while another message for the subject is under way
)

// hasCode reports whether err is this error of JetStream.
func hasCode(err error, code int) bool { return err != nil && failureOf(err).ErrCode == code }

// RateExceeded begins the -ERR text with which a session refuses a message beyond its rate. The time to wait follows.
const RateExceeded = "Rate Limit Exceeded, retry after "

// LoginUnavailable is the -ERR text of a session that cannot judge its login now.
const LoginUnavailable = "the keys of the token's issuer cannot be fetched now"

// refusals has the status for each beginning of an -ERR text, in small letters.
var refusals = []struct {
	prefix string
	status int
}{
	{"authorization violation", http.StatusUnauthorized},
	{"user authentication", http.StatusUnauthorized},
	{"account authentication", http.StatusUnauthorized},
	{"permissions violation", http.StatusForbidden},
	{"maximum payload", http.StatusRequestEntityTooLarge},
	{"maximum control line", http.StatusBadRequest},
	{"maximum", http.StatusTooManyRequests},
	{"rate limit", http.StatusTooManyRequests},
	{"invalid", http.StatusBadRequest},
}

// refusal converts the argument of an -ERR line.
func refusal(arg []byte) *failure {
	text := strings.Trim(string(arg), "' ")
	f := &failure{Code: http.StatusServiceUnavailable, Description: text}
	for _, r := range refusals {
		if strings.HasPrefix(strings.ToLower(text), r.prefix) {
			f.Code = r.status
			break
		}
	}
	if wait, ok := strings.CutPrefix(text, RateExceeded); ok {
		f.retryAfter, _ = time.ParseDuration(wait) // 0 stands for a second
	}
	return f
}
