package system

import (
	"slices"

	"peregrine/account"
	"peregrine/sublist"
)

// Every account imports some services of the system account without configuration. Each
// import answers about the importing account:
//
//	$SYS.REQ.SERVER.PING.CONNZ in APP ─▶ $SYS.REQ.ACCOUNT.APP.CONNZ in the system account

// Subjects of services about one account; %s stands for its name.
const (
	connzOf    = "$SYS.REQ.ACCOUNT.%s.CONNZ"
	statzOf    = "$SYS.REQ.ACCOUNT.%s.STATZ"
	UserInfoOf = "$SYS.REQ.USER.%s.INFO"
)

// SubscribersSubject is the subject of requests for the number of subscriptions to a
// subject.
const SubscribersSubject = "$SYS.DEBUG.SUBSCRIBERS"

// systemExports are the exports of the system account, unless its definition has others
// for these subjects. If an account imports one of the first two itself, the subject must
// have the name of that account.
var systemExports = []account.Export{
	{Service: true, Subject: Subject(connzOf, "*"), Response: account.Streamed, TokenPosition: 4},
	{Service: true, Subject: Subject(statzOf, "*"), Response: account.Streamed, TokenPosition: 4},
	{Service: true, Subject: SubscribersSubject},
	{Service: true, Subject: Subject(UserInfoOf, "*")},
}

// systemImports are the imports of every account. The system account has only the last
// one.
var systemImports = []struct {
	local, form string
	share       bool
}{
	{"$SYS.REQ.ACCOUNT.PING.CONNZ", connzOf, false},
	{"$SYS.REQ.SERVER.PING.CONNZ", connzOf, false},
	{"$SYS.REQ.ACCOUNT.PING.STATZ", statzOf, false},
	{"$SYS.REQ.USER.INFO", UserInfoOf, true},
}

// EveryAccount takes the place of an account's name in requests about all accounts.
const EveryAccount = "PING"

// WithServices returns def with the exports and imports that the server adds. system is
// the name of the system account; "" means that there is none.
func WithServices(system string, def *account.Definition) *account.Definition {
	if system == "" {
		return def
	}
	d := *def
	imports := systemImports
	if def.Name == system {
		imports = imports[len(imports)-1:]
		d.Exports = slices.Clone(def.Exports)
		for _, x := range systemExports {
			if !slices.ContainsFunc(def.Exports, func(own account.Export) bool { return own.Service && sublist.SubsetMatch(x.Subject, own.Subject) }) {
				d.Exports = append(d.Exports, x)
			}
		}
	}
	if !namesOne(def.Name) {
		return &d
	}
	d.Imports = slices.Clone(def.Imports)
	for _, im := range imports {
		d.Imports = append(d.Imports, account.Import{
			Service: true, Given: true, Account: system, Subject: Subject(im.form, def.Name), Local: im.local, Share: im.share,
		})
	}
	return &d
}

// namesOne reports whether name, as a token of a subject, means only that account.
func namesOne(name string) bool {
	return name != EveryAccount && sublist.IsValidPublishSubject(name) && sublist.Token(name, 2) == ""
}
