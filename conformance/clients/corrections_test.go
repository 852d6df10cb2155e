package clients

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

// The tests of this file cover faults that nats-server 2.15.4 has corrected.

func TestStrictOperatorIsNotItsOwnSigningKey(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		r := newRealm(t)
		signer, signerKey := key(t, nkeys.CreateOperator)
		o := jwt.NewOperatorClaims(r.opKey())
		o.StrictSigningKeyUsage = true
		o.SigningKeys.Add(signerKey, r.opKey())
		r.opToken, r.sysToken = encode(t, o, r.op), encode(t, jwt.NewAccountClaims(r.sysKey), signer)
		userSigner, userSignerKey := key(t, nkeys.CreateAccount)
		r.account.SigningKeys.Add(userSignerKey)
		user := r.user(userSigner, func(u *jwt.UserClaims) { u.IssuerAccount = r.accKey })
		for by, want := range map[nkeys.KeyPair]bool{signer: true, r.op: false} {
			s := r.start(t, seat, "resolver: MEMORY\n"+r.preload(map[string]string{r.accKey: encode(t, r.account, by)}))
			expectAdmitted(t, s, user, want)
		}
	})
}

func TestOperatorMayAssertTheReportedVersion(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		r := newRealm(t)
		o := jwt.NewOperatorClaims(r.opKey())
		o.AssertServerVersion = connect(t, harness.Start(t, seat)).ConnectedServerVersion()
		r.opToken = encode(t, o, r.op)
		expectAdmitted(t, r.memory(t, seat, ""), r.user(r.acc, nil), true)
	})
}

// The callout would get the password of a client that has not proved its key.
func TestWrongSignatureCausesNoCallout(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		r := newRealm(t)
		service := r.user(r.acc, func(u *jwt.UserClaims) { r.account.Authorization.AuthUsers.Add(u.Subject) })
		s := r.memory(t, seat, "")
		nc := connect(t, s, service)
		asked := make(chan string, 2)
		_, err := nc.Subscribe("$SYS.REQ.USER.AUTH", func(m *nats.Msg) {
			if q, err := jwt.DecodeAuthorizationRequestClaims(string(m.Data)); err == nil {
				asked <- q.ConnectOptions.Username
			}
			_ = m.Respond(nil) // a refusal
		})
		if err != nil {
			t.Fatal(err)
		}
		flush(t, nc)
		own, ownKey := key(t, nkeys.CreateUser)
		stranger, _ := key(t, nkeys.CreateUser)
		token := encode(t, jwt.NewUserClaims(ownKey), r.acc)
		for i, signer := range []nkeys.KeyPair{stranger, own} {
			outcome(s, nats.UserJWT(func() (string, error) { return token, nil }, signer.Sign), nats.UserInfo(fmt.Sprint("try", i), "x"))
		}
		if len(asked) != 1 || <-asked != "try1" {
			t.Error("the callout was not asked exactly about the client with the right signature")
		}
	})
}

func TestAtomicBatchCountsWholeAgainstTheAccount(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		s := harness.Start(t, seat, "-c", harness.File(t, "server", fmt.Sprintf(`jetstream { store_dir: %q }
			accounts { A { jetstream { max_mem: 2500, max_file: 2500 }, users: [{user: a, password: x}] } }
			no_auth_user: a`, t.TempDir())))
		nc := connect(t, s)
		for _, storage := range []string{"memory", "file"} {
			expectAnswer(t, nc, "$JS.API.STREAM.CREATE."+storage, fmt.Sprintf(`{"name":%q,"storage":%[1]q,"allow_atomic":true}`, storage),
				`"created"`)
			var answer string
			for seq := 1; seq <= 3; seq++ {
				m := &nats.Msg{Subject: storage, Data: make([]byte, 1000), Header: nats.Header{"Nats-Batch-Id": {"b"}}}
				m.Header.Set("Nats-Batch-Sequence", fmt.Sprint(seq))
				if seq == 3 {
					m.Header.Set("Nats-Batch-Commit", "1")
				}
				answer += answerOf(nc.RequestMsg(m, harness.Patience))
			}
			if !strings.Contains(answer, "10002") {
				t.Errorf("%s: the answers are %s", storage, answer)
			}
			expectAnswer(t, nc, "$JS.API.STREAM.INFO."+storage, "", `"messages":0`)
		}
	})
}

// consumerOf starts a server whose consumer C has delivered a message of each subject.
func consumerOf(t *testing.T, seat harness.Seat, config string, subjects ...string) (*nats.Conn, []*nats.Msg) {
	t.Helper()
	_, nc := startWithStreams(t, seat)
	expectAnswer(t, nc, "$JS.API.STREAM.CREATE.S", `{"name":"S","subjects":["s.*"]}`, `"created"`)
	expectAnswer(t, nc, "$JS.API.CONSUMER.CREATE.S.C", `{"stream_name":"S","config":{"durable_name":"C",`+config+`}}`, `"created"`)
	var delivered []*nats.Msg
	for _, subject := range subjects {
		expectAnswer(t, nc, subject, "", `"seq"`)
		delivered = append(delivered, pullOne(t, nc))
	}
	return nc, delivered
}

func pullOne(t *testing.T, nc *nats.Conn) *nats.Msg {
	t.Helper()
	inbox := harness.Subscribe(t, nc, nats.NewInbox(), "")
	if err := nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S.C", inbox.Subject, nil); err != nil {
		t.Fatal(err)
	}
	return next(t, inbox)
}

func TestRemovalAcknowledgesNoEarlierMessage(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		for endpoint, body := range map[string]string{"PURGE": `{"filter":"s.b"}`, "MSG.DELETE": `{"seq":2}`} {
			nc, _ := consumerOf(t, seat, `"ack_policy":"all","ack_wait":3600000000000`, "s.a", "s.b", "s.c")
			expectAnswer(t, nc, "$JS.API.STREAM."+endpoint+".S", body, `"success":true`)
			var info string
			harness.Poll(t, "the removed message is not pending", func() bool {
				info = answerOf(nc.Request("$JS.API.CONSUMER.INFO.S.C", nil, harness.Patience))
				return !strings.Contains(info, `"num_ack_pending":3`)
			})
			if !strings.Contains(info, `"num_ack_pending":2`) {
				t.Errorf("after %s: %s", endpoint, info)
			}
		}
	})
}

func TestNakOutlivesThePurgeOfAnotherSubject(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		nc, delivered := consumerOf(t, seat, `"ack_policy":"explicit","ack_wait":3600000000000`, "s.a", "s.b", "s.c")
		for _, m := range delivered {
			expectAnswer(t, nc, m.Reply, "-NAK", "")
		}
		expectAnswer(t, nc, "$JS.API.STREAM.PURGE.S", `{"filter":"s.b"}`, `"success":true`)
		if got := pullOne(t, nc).Subject + " " + pullOne(t, nc).Subject; got != "s.a s.c" {
			t.Errorf("the redeliveries are %s", got)
		}
	})
}

func TestLastDeliveryEndsWithoutAnotherPull(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		nc, _ := consumerOf(t, seat, `"ack_policy":"explicit","ack_wait":50000000,"max_deliver":2`, "s.a")
		advisories := harness.Subscribe(t, nc, "$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.S.C", "")
		pullOne(t, nc)
		if got := string(next(t, advisories).Data); !strings.Contains(got, `"deliveries":2`) {
			t.Errorf("the advisory is %s", got)
		}
	})
}

func TestAccountFromAReloadHasItsImports(t *testing.T) {
	t.Parallel()
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		s := harness.Start(t, seat, "-c", harness.File(t, "server", `accounts {
			A { users: [{user: a, password: x}], exports: [{service: work}] }
			# later
		}`))
		harness.Reload(t, s, "# later", "B { users: [{user: b, password: x}], imports: [{service: {account: A, subject: work}}] }")
		service := connect(t, s, nats.UserInfo("a", "x"))
		if _, err := service.Subscribe("work", func(m *nats.Msg) { _ = m.Respond([]byte("done")) }); err != nil {
			t.Fatal(err)
		}
		flush(t, service)
		expectAnswer(t, connect(t, s, nats.UserInfo("b", "x")), "work", "", "done")
	})
}
