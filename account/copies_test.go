package account

import (
	"strings"
	"testing"
)

func TestRulesCoverCopies(t *testing.T) {
	both := func(p SubjectPermission) *Rules { return (&Permissions{Publish: &p, Subscribe: &p}).Rules() }
	denying := both(SubjectPermission{Deny: []string{"secret.>"}})
	allowing := both(SubjectPermission{Allow: []string{"open.>", "$MQTT.>", "$DLQ.>", "$JS.>"}})
	everything := both(SubjectPermission{Allow: []string{">"}})
	for _, c := range []struct {
		rules            *Rules
		subject          string
		publish, receive bool
	}{
		{denying, "$DLQ.S.C.open.a", true, true},
		{denying, "$DLQ.secret.secret", true, true},
		{denying, "$DLQ.S.C.secret.a", false, false},
		{denying, "$DLQ.D.C.$DLQ.S.C.secret.a", false, false},
		{denying, strings.Repeat("$DLQ.S.C.", envelopesMax) + "open.a", false, false},
		{denying, "$sparkplug.certificates.secret.a", false, false},
		{denying, "$MQTT.msgs.secret.a", false, false},
		{denying, "$MQTT.rmsgs.open.a", true, true},
		{denying, "$MQTT.rmsgs.$MQTT.fence.a", false, false},
		{denying, "$JS.SNAPSHOT.RESTORE.S.a", true, false},
		{denying, "_R_.a.b", true, false},
		{allowing, "$DLQ.S.C.other", false, true},
		{allowing, "$MQTT.rmsgs.other", false, false},
		{allowing, "$MQTT.id.sess.a", false, false},
		{allowing, "$JS.M.a", true, false},
		{everything, "$MQTT.id.sess.a", true, true},
	} {
		subject := []byte(c.subject)
		if publish, receive := c.rules.MayPublish(subject), c.rules.MayReceive(subject, ""); publish != c.publish || receive != c.receive {
			t.Errorf("%s: may publish: %v, may receive: %v", c.subject, publish, receive)
		}
	}
}

func TestEquivalentIgnoresOrder(t *testing.T) {
	deny := func(subjects ...string) *Permissions { return (*Permissions)(nil).Deny(subjects, nil) }
	if !deny("a", "b").Equivalent(deny("b", "a", "a")) || deny("a", "b").Equivalent(deny("a")) || deny("a").Equivalent(nil) {
		t.Error("only the order and repetitions may differ")
	}
}
