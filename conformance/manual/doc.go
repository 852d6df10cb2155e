// Package manual runs the commands of a page of the manual as they are written.
//
// # Words
//
//   - block: a code block of a page, fenced or indented.
//   - file: a block whose first line is a comment with only a file name, such as "# a.conf".
//   - command: a line of any other block, with its continuation lines. A comment "# prints: TEXT" at its end is a
//     promise: the output must contain TEXT.
//
// A test opens a page and names each command by a part of its text. The first command with that text that has not been
// used yet is taken. [Page.Done] fails the test if a command or a file is left, so a page cannot gain an untested line.
//
//	p := manual.Open(t, "docs/routes.md")
//	p.Save("a.conf")
//	p.Start("peregrine -c a.conf")
//	p.Run("nats pub")
//	p.Done()
//
// # Differences from a reader's shell
//
//   - Each port that the page names is replaced by a free one, and NATS_URL names the replacement of 4222.
//   - peregrine, bin/peregrine, nats-server and nats are the programs of package harness. A server gets "-a 127.0.0.1"
//     before its options. Without a configuration file it also gets the replacement of port 4222.
//   - Each command has a shell of its own, in an empty folder that all commands of the page share. Commands that begin
//     with "cd" or "export" also apply to all later commands.
//   - make uses the repository's Makefile. Where that would compile the server, it gets a copy of the harness's program.
//
// # Invariants
//
//	I1  a server that listens on another address than loopback fails the test
//	I2  "--signal" without a process id fails the test before it runs, because it could reach another test's server
package manual
