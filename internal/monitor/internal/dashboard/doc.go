// Package dashboard serves the pages below /dashboard/: the files in web/, which a browser runs
// as they are, and the JSON that they ask for.
//
//	api/status        the figures of the server, and the findings
//	api/latency       the percentiles and slow events of the last hour
//	api/table/NAME    one page of a table; the server filters and sorts, so a browser gets few rows
//
// The JSON is private to the files in web/ and may change with them.
//
// # Ownership
//
// Requests run on goroutines of net/http and read immutable surveys.
//
// # Invariants
//
//   - I1 No request changes the server, and no answer contains data from a payload or a secret.
//   - I2 The pages use only relative URLs, so they work below any path and behind a proxy. Links to other members are the exception.
//   - I3 Texts of clients reach the page only as text nodes. The content security policy forbids
//     inline code, other origins, and every function that parses HTML.
package dashboard
