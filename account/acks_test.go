package account

import "testing"

func TestPermissionsApplyToBothFormsOfAcks(t *testing.T) {
	f := func(entry, subject string, want bool) {
		t.Helper()
		allow := (&Permissions{Publish: &SubjectPermission{Allow: []string{entry}}}).Rules()
		deny := (&Permissions{Publish: &SubjectPermission{Deny: []string{entry}}}).Rules()
		if allow.MayPublish([]byte(subject)) != want || deny.MayPublish([]byte(subject)) == want {
			t.Errorf("%s should match %s: %t", entry, subject, want)
		}
	}
	const long = "$JS.ACK.hub.hash.S.C.1.2.3.4.5"
	f("$JS.ACK.S.>", long, true)
	f("$JS.ACK.S.>", long+".more", true)
	f("$JS.ACK.*.C.>", long, true)
	f("$JS.*.S.C.>", long, true)
	f("$JS.ACK.S.C.*.*.*.*.*", long, true)
	f("$JS.FC.S.>", "$JS.FC.hub.hash.S.C.id", true)
	f("$JS.ACK.S.D.>", long, false)
	f("$JS.ACK.T.>", long, false)
	f("$JS.FC.S.>", long, false)
	f("$JS.ACK.1.>", "$JS.ACK.S.C.1.2.3.4.5", false)
}
