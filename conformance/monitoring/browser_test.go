package monitoring

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"peregrine/conformance/harness"
	"peregrine/internal/testworld/poll"
)

// browser is one tab of a headless Chromium, driven through the DevTools protocol on two pipes.
// Its methods belong to the goroutine of the test.
type browser struct {
	t       *testing.T
	in      *os.File
	answers chan message
	session string
	calls   int

	mu     sync.Mutex // guards errors
	errors []string   // of the console, of scripts and of the content security policy
}

// message is an answer or an event.
type message struct {
	ID     int
	Method string
	Params json.RawMessage
	Result json.RawMessage
	Error  json.RawMessage
}

type object = map[string]any

func startBrowser(t *testing.T) *browser {
	path, err := harness.Browser()
	harness.Must(t, err)
	profile, err := os.MkdirTemp("", "chromium")
	harness.Must(t, err)
	cmd := exec.Command(path, "--headless", "--remote-debugging-pipe", "--user-data-dir="+profile, "--disable-gpu", "--no-first-run",
		"--hide-scrollbars",
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-extensions", "--no-proxy-server",
		"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*", "--ignore-certificate-errors", "about:blank")
	if os.Geteuid() == 0 {
		cmd.Args = append(cmd.Args, "--no-sandbox") // as root, Chromium does not start without it
	}
	theirIn, in, err := os.Pipe()
	harness.Must(t, err)
	out, theirOut, err := os.Pipe()
	harness.Must(t, err)
	cmd.ExtraFiles = []*os.File{theirIn, theirOut}
	harness.Must(t, cmd.Start())
	harness.Must(t, theirIn.Close())
	harness.Must(t, theirOut.Close())
	t.Cleanup(func() {
		in.Close() // Chromium ends when its pipe is closed, so also when the test is killed
		late := time.AfterFunc(harness.Patience/4, func() { _ = cmd.Process.Kill() })
		_ = cmd.Wait()
		late.Stop()
		out.Close()
		_ = os.RemoveAll(profile) // a child process may still write
	})

	b := &browser{t: t, in: in, answers: make(chan message, 1)}
	go b.read(out)
	var target struct{ TargetID, SessionID string }
	b.call("Target.createTarget", object{"url": "about:blank"}, &target)
	b.call("Target.attachToTarget", object{"targetId": target.TargetID, "flatten": true}, &target)
	b.session = target.SessionID
	b.call("Runtime.enable", nil, nil)
	b.call("Log.enable", nil, nil)
	b.call("Emulation.setFocusEmulationEnabled", object{"enabled": true}, nil)
	b.resize(1280, 800)
	return b
}

func (b *browser) read(out *os.File) {
	defer close(b.answers)
	for lines := bufio.NewReader(out); ; {
		line, err := lines.ReadBytes(0)
		var m message
		if err != nil || json.Unmarshal(line[:len(line)-1], &m) != nil {
			return
		}
		switch m.Method {
		case "":
			b.answers <- m
		case "Runtime.exceptionThrown", "Runtime.consoleAPICalled", "Log.entryAdded":
			b.mu.Lock()
			b.errors = append(b.errors, string(m.Params))
			b.mu.Unlock()
		}
	}
}

// console returns everything that has appeared in the console since the last call.
func (b *browser) console() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	lines := b.errors
	b.errors = nil
	return lines
}

// call calls a method of the protocol. result may be nil.
func (b *browser) call(method string, params object, result any) {
	b.t.Helper()
	b.calls++
	request := object{"id": b.calls, "method": method}
	if params != nil {
		request["params"] = params
	}
	if b.session != "" {
		request["sessionId"] = b.session
	}
	text, err := json.Marshal(request)
	harness.Must(b.t, err)
	_, err = b.in.Write(append(text, 0))
	harness.Must(b.t, err)
	select {
	case m, open := <-b.answers:
		if !open || m.ID != b.calls || m.Error != nil {
			b.t.Fatalf("%s: no answer of Chromium, or an error: %s", method, m.Error)
		}
		if result != nil {
			harness.Must(b.t, json.Unmarshal(m.Result, result))
		}
	case <-time.After(harness.Patience):
		b.t.Fatalf("%s: Chromium does not answer", method)
	}
}

// value evaluates an expression in the page and returns its value as text, or the exception.
func (b *browser) value(expression string) string {
	b.t.Helper()
	var r struct {
		Result struct {
			Value       any
			Description string
		}
	}
	b.call("Runtime.evaluate", object{"expression": expression, "returnByValue": true, "awaitPromise": true}, &r)
	if r.Result.Value == nil {
		return r.Result.Description
	}
	return fmt.Sprint(r.Result.Value)
}

// await waits until an expression is true.
func (b *browser) await(expression string) {
	b.t.Helper()
	if !poll.Within(harness.Patience, 100*time.Millisecond, func() bool { return b.value(expression) == "true" }) {
		b.t.Fatalf("%s is %s\nconsole: %s\npage:\n%s", expression, b.value(expression), b.console(), b.value("document.body.innerText"))
	}
}

// awaitText waits until an element that matches the selector contains all the texts.
func (b *browser) awaitText(selector string, texts ...string) {
	b.t.Helper()
	b.await(hasText(selector, texts))
}

func hasText(selector string, texts []string) string {
	return fmt.Sprintf("[...document.querySelectorAll(%s)].some((e) => %s.every((text) => e.textContent.includes(text)))", quote(selector),
		quote(texts))
}

// quote returns a value as JavaScript.
func quote(v any) string {
	text, _ := json.Marshal(v) // strings cannot fail
	return string(text)
}

// open loads a page anew, and waits for the first answer of its server.
func (b *browser) open(url string) {
	b.t.Helper()
	b.call("Page.navigate", object{"url": "about:blank"}, nil)
	b.call("Page.navigate", object{"url": url}, nil)
	b.await("document.querySelector('#page')?.childElementCount > 0")
}

// show changes to another page of the dashboard.
func (b *browser) show(fragment string) {
	b.t.Helper()
	b.value(fmt.Sprintf("new Promise((done) => { addEventListener('hashchange', () => setTimeout(done), {once: true}); "+
		"if (location.hash === %[1]s) done(); location.hash = %[1]s })", quote(fragment)))
}

// press presses a key: "Enter", "Tab" or a character.
func (b *browser) press(key string) {
	b.t.Helper()
	event := object{"type": "keyDown", "key": key, "text": key}
	if code := map[string]int{"Enter": '\r', "Tab": '\t'}[key]; code != 0 {
		event["windowsVirtualKeyCode"], event["text"] = code, strings.Trim(string(rune(code)), "\t")
	}
	b.call("Input.dispatchKeyEvent", event, nil)
	b.call("Input.dispatchKeyEvent", object{"type": "keyUp", "key": key}, nil)
}

func (b *browser) write(text string) { b.call("Input.insertText", object{"text": text}, nil) }

// activate uses a link or button with the keyboard.
func (b *browser) activate(selector, text string) {
	b.t.Helper()
	b.await(fmt.Sprintf("(e => (e?.focus(), "+
		"e === document.activeElement))([...document.querySelectorAll(%s)].find((e) => e.textContent.includes(%s)))", quote(selector),
		quote(text)))
	b.press("Enter")
}

func (b *browser) resize(width, height int) {
	b.call("Emulation.setDeviceMetricsOverride", object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 500}, nil)
}

// prefer sets the colour scheme of the system: "light" or "dark".
func (b *browser) prefer(scheme string) {
	b.call("Emulation.setEmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
}

// illustrate saves a picture of a scene if SCREENSHOTS names a folder.
func (b *browser) illustrate(name string) {
	if folder := os.Getenv("SCREENSHOTS"); folder != "" {
		b.screenshot(filepath.Join(folder, name+".png"))
	}
}

// screenshot saves the visible part of the page.
func (b *browser) screenshot(path string) {
	var image struct{ Data []byte }
	b.call("Page.captureScreenshot", nil, &image)
	harness.Must(b.t, os.WriteFile(path, image.Data, 0o644))
}
