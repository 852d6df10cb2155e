package monitor

import (
	"fmt"
	"time"
)

// accountz is the body of /accountz: the names of all accounts, or one account.
type accountz struct {
	ServerID      string       `json:"server_id"`
	Now           time.Time    `json:"now"`
	SystemAccount string       `json:"system_account,omitempty"`
	Accounts      []string     `json:"accounts,omitempty"`
	Account       *AccountInfo `json:"account_detail,omitempty"`
}

// AccountInfo describes an account in full. The fields have nats-server's
// order.
type AccountInfo struct {
	Name        string    `json:"account_name"`
	Updated     time.Time `json:"update_time"`
	System      bool      `json:"is_system,omitempty"`
	Expired     bool      `json:"expired"`
	Complete    bool      `json:"complete"` // all accounts from which this one imports are loaded
	JetStream   bool      `json:"jetstream_enabled"`
	LeafNodes   int64     `json:"leafnode_connections"`
	Clients     int64     `json:"client_connections"`
	NumSubs     uint64    `json:"subscriptions"`
	Mappings    Mappings  `json:"mappings,omitempty"`
	Exports     []Export  `json:"exports,omitempty"`
	Imports     []Import  `json:"imports,omitempty"`
	JWT         string    `json:"jwt,omitempty"`
	IssuerKey   string    `json:"issuer_key,omitempty"`
	NameTag     string    `json:"name_tag,omitempty"`
	Tags        []string  `json:"tags,omitempty"`
	Claims      any       `json:"decoded_jwt,omitempty"`
	Validation  []Issue   `json:"validation_result_jwt,omitempty"`
	RevokedUser Revoked   `json:"revoked_user,omitempty"`
	Interest    *figures  `json:"sublist_stats,omitempty"`
	// Responses are the answers that its services still have to send, by the subject of
	// the answer.
	Responses map[string]Import `json:"responses,omitempty"`
}

// Mappings are the destinations of each mapped subject.
type Mappings map[string][]Destination

// Destination is one destination of a mapping.
type Destination struct {
	Subject string `json:"subject"`
	Weight  uint8  `json:"weight"` // percent, including the weights of the destinations before it
	Cluster string `json:"cluster,omitempty"`
}

// Revoked has a time for each revoked key. Tokens that were issued up to that time
// are not valid.
type Revoked map[string]time.Time

// Export is a subject that an account offers to others.
type Export struct {
	Subject       string   `json:"subject,omitempty"`
	Type          string   `json:"type,omitempty"` // "service" or "stream"
	TokenRequired bool     `json:"token_req,omitempty"`
	Response      string   `json:"response_type,omitempty"`
	Latency       *Latency `json:"service_latency,omitempty"`
	Accounts      []string `json:"approved_accounts,omitempty"`
	Revoked       Revoked  `json:"revoked_activations,omitempty"`
}

// Latency describes the latency measurement of a service: the subject for
// results, and the share of requests.
type Latency struct {
	Sampling any    `json:"sampling"` // percent, or the word "headers"
	Subject  string `json:"results"`
}

// ServiceType is the number by which nats-server shows the type "service" in
// some fields.
const ServiceType = 2

// Import is a subject that an account imports from another one.
type Import struct {
	Subject string `json:"subject,omitempty"` // in the other account
	Account string `json:"account,omitempty"`
	To      string `json:"to,omitempty"` // Local, of services
	Local   string `json:"local_subject,omitempty"`
	Type    any    `json:"type,omitempty"` // "service" or "stream"; for a response the number ServiceType
	Invalid bool   `json:"invalid"`
	Share   bool   `json:"share"`
	Tracked bool   `json:"tracking"`
	// TrackingHeader is the header of the request that asked for a measurement.
	TrackingHeader map[string][]string `json:"tracking_header,omitempty"`
	Latency        *Latency            `json:"latency,omitempty"`
}

// Issue is a problem that the validation of a token has found.
type Issue struct {
	Description string `json:"description"`
	Blocking    bool   `json:"blocking"`
	Time        bool   `json:"time_check"`
}

// accountzRequest names an account, or none for a list of all.
type accountzRequest struct {
	Account string `json:"account"`
}

func (r *accountzRequest) read(p *params) { r.Account = p.values.Get("acc") }

func (r *accountzRequest) answer(m *Monitor) (any, error) {
	id := m.source.Identity()
	body := &accountz{ServerID: id.ID, Now: time.Now().UTC(), SystemAccount: id.SystemAccount}
	if r.Account == "" {
		body.Accounts = m.source.Accounts()
		return body, nil
	}
	var err error
	body.Account, err = m.account(r.Account)
	return body, err
}

func (m *Monitor) account(name string) (*AccountInfo, error) {
	a, ok := m.source.Account(name)
	if !ok {
		return nil, fmt.Errorf("Account %s does not exist", name) //nolint:staticcheck // the text is the reference's
	}
	if i, ok := m.source.Interest(name); ok {
		a.Interest = new(figures)
		a.Interest.set(i)
	}
	return a, nil
}

// accountInfoRequest asks for the account that the request's subject names.
type accountInfoRequest struct{ name string }

func (*accountInfoRequest) read(*params)                     {}
func (r *accountInfoRequest) restrict(account string)        { r.name = account }
func (r *accountInfoRequest) answer(m *Monitor) (any, error) { return m.account(r.name) }
