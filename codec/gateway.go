package codec

// Lines between clusters. Messages go one way, from the server that has dialled; interest goes
// the other way.
//
//	RS+ account subject[ group weight]
//	RS- account subject[ group]
//	A+ account                           interest in the account begins
//	A- account                           nobody has interest in the account
//	RMSG account subject [reply ]size
//	HMSG account subject [reply ]header total
//	LMSG origin account subject [reply ]header total   from a leaf node; only between servers of Peregrine
var gatewayVerbs = []linkVerb{
	{"RMSG", LinkMsg, gatewayMsg(shape{sizes: 1})},
	{"HMSG", LinkMsg, gatewayMsg(shape{sizes: 2})},
	{"RS+", LinkSub, gatewayInterest(true)},
	{"RS-", LinkUnsub, gatewayInterest(false)},
	{"PING", LinkPing, nil},
	{"PONG", LinkPong, nil},
	{"LMSG", LinkMsg, gatewayMsg(shape{origin: true, sizes: 2})},
	{"A+", LinkAccountOn, gatewayAccount},
	{"A-", LinkAccountOff, gatewayAccount},
	{"INFO", LinkInfo, nil},
	{"CONNECT", LinkConnect, nil},
	{"+OK", LinkOK, nil},
	{"-ERR", LinkErr, nil},
}

func gatewayMsg(s shape) func(*LinkParser, []byte, span, *LinkFrame) bool {
	s.account = true
	return func(_ *LinkParser, b []byte, a span, f *LinkFrame) bool { return s.message(b, a, f) }
}

func gatewayInterest(weighed bool) func(*LinkParser, []byte, span, *LinkFrame) bool {
	s := shape{account: true}
	return func(_ *LinkParser, b []byte, a span, f *LinkFrame) bool { return s.interest(b, a, f, weighed) }
}

func gatewayAccount(_ *LinkParser, b []byte, a span, f *LinkFrame) bool {
	name := cutFirst(b, a)
	f.Account = name.of(b)
	return name.hi != 0 && name.hi == a.hi
}
