package server

import (
	"bytes"
	"encoding/json"

	"peregrine/account"
	"peregrine/codec"
	"peregrine/internal/system"
)

// Info is the JSON of an INFO line. The order of the fields is part of what users see.
type Info struct {
	ID            string   `json:"server_id"`
	Name          string   `json:"server_name"`
	Version       string   `json:"version"`
	Proto         int      `json:"proto"`
	GitCommit     string   `json:"git_commit,omitempty"`
	Go            string   `json:"go"`
	Host          string   `json:"host"`
	Port          int      `json:"port"`
	Headers       bool     `json:"headers"`
	AuthRequired  bool     `json:"auth_required,omitempty"`
	TLSRequired   bool     `json:"tls_required,omitempty"`
	TLSVerify     bool     `json:"tls_verify,omitempty"`
	TLSAvailable  bool     `json:"tls_available,omitempty"`
	MaxPayload    int32    `json:"max_payload"`
	JetStream     bool     `json:"jetstream,omitempty"`
	ClientID      uint64   `json:"client_id,omitempty"`
	ClientIP      string   `json:"client_ip,omitempty"`
	Nonce         string   `json:"nonce,omitempty"`
	Cluster       string   `json:"cluster,omitempty"`
	Domain        string   `json:"domain,omitempty"`
	ConnectURLs   []string `json:"connect_urls,omitempty"`
	LameDuck      bool     `json:"ldm,omitempty"`
	ConnectInfo   bool     `json:"connect_info,omitempty"`
	RemoteAccount string   `json:"remote_account,omitempty"`
	IsSystem      bool     `json:"acc_is_sys,omitempty"`
	APILevel      int      `json:"api_lvl,omitempty"`
	XKey          string   `json:"xkey,omitempty"`

	webURLs []string // takes the place of ConnectURLs for clients over WebSocket
}

// jsAPILevel is the JetStream API level of the compatible version.
const jsAPILevel = 5

// forClient returns the INFO for one client. Any goroutine may call it.
func (src *infoSource) forClient(c *session) Info {
	info := *src.current.Load()
	info.ClientID = c.Conn.ID()
	info.ClientIP = c.Peer.Addr().String()
	info.AuthRequired = c.authRequired()
	if c.kind == account.InProcess {
		info.TLSRequired, info.TLSAvailable, info.TLSVerify = false, false, false
	}
	if c.overWeb() {
		l := src.srv.webSocket()
		info.Host, info.Port, info.ConnectURLs = src.srv.options().WebSocket.Host, l.Addr().Port, info.webURLs
		info.TLSRequired, info.TLSAvailable, info.TLSVerify = l.terms.Secure, l.terms.Secure, false
	}
	return info
}

// infoScratch is the memory in which a loop encodes INFO lines, so that new connections leave little garbage.
type infoScratch struct {
	info Info
	json bytes.Buffer
	line []byte
}

// encode returns the line for info. It is valid until the next call.
func (s *infoScratch) encode(info Info) ([]byte, error) {
	s.info = info // the encoder would make a copy on the heap
	s.json.Reset()
	if err := json.NewEncoder(&s.json).Encode(&s.info); err != nil {
		return nil, err
	}
	s.line = codec.AppendInfo(s.line[:0], bytes.TrimSuffix(s.json.Bytes(), []byte("\n")))
	return s.line, nil
}

// sendInfo queues an INFO line.
func (c *session) sendInfo(info Info) {
	line, err := c.w.info.encode(info)
	if err != nil {
		c.errorf("INFO: %v", err)
		return
	}
	c.send(line)
}

// ServerInfo describes a server in its events.
type ServerInfo = system.ServerInfo

// describeServer returns the server's description for events and answers.
func (s *Server) describeServer() ServerInfo {
	o := s.options()
	i := ServerInfo{
		Name: o.ServerName, Host: s.info.Load().Host, ID: s.id, Version: Version, Cluster: s.clusterName(), Domain: o.domain(),
		Tags: o.Tags, Metadata: o.Metadata, FeatureFlags: o.FeatureFlags,
	}
	if o.JetStream != nil {
		i.JetStream, i.Flags = true, flagJetStream|flagSnapshots|flagAccountNRG
	}
	return i
}

// Bits of ServerInfo.Flags.
const (
	flagJetStream  = 1 << iota
	flagSnapshots  // archives of streams in their second version
	flagAccountNRG // replication may use the routes of an account
)
