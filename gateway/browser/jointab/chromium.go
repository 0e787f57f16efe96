package jointab

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

const (
	maxMessage  = 1 << 20     // bytes
	callTimeout = time.Minute // A crashed tab never answers.
	exitTimeout = 2 * time.Second
)

// chromium is a browser with one tab. It speaks the DevTools protocol over two pipes, which unlike a port are closed
// to other users. Each message is a JSON object and a zero byte. The browser exits when the pipes close.
type chromium struct {
	process  *exec.Cmd
	requests *os.File
	answers  *os.File
	reader   *bufio.Reader // reads answers
	lastID   int
	session  string // the tab's session, once there is one
}

func arguments(cfg Config) []string {
	args := []string{
		"--headless", "--remote-debugging-pipe", "--user-data-dir=" + cfg.Profile, "--no-first-run",
		"--enable-unsafe-webgpu", "--enable-features=Vulkan", "--disable-vulkan-surface", "--disable-dev-shm-usage",
		// The browser must neither contact its maker nor ask for the password of the user's keyring.
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-breakpad",
		"--disable-extensions", "--password-store=basic", "--use-mock-keychain", "--mute-audio",
		// A tab that nobody sees would otherwise be slowed down.
		"--disable-background-timer-throttling", "--disable-renderer-backgrounding",
		"--disable-backgrounding-occluded-windows",
	}
	if strings.HasPrefix(cfg.Server, "http:") { // A page without TLS otherwise has no access to cryptography.
		args = append(args, "--unsafely-treat-insecure-origin-as-secure="+cfg.Server)
	}
	return slices.Concat(args, cfg.Flags, []string{"about:blank"})
}

func startChromium(cfg Config) (*chromium, error) {
	path, err := Find()
	if err != nil {
		return nil, err
	}
	input, requests, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer input.Close()
	answers, output, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, requests.Close())
	}
	defer output.Close()
	process := exec.Command(path, arguments(cfg)...)
	passPipes(process, input, output)
	if err := process.Start(); err != nil {
		return nil, errors.Join(err, requests.Close(), answers.Close())
	}
	return &chromium{
		process:  process,
		requests: requests,
		answers:  answers,
		reader:   bufio.NewReaderSize(answers, maxMessage),
	}, nil
}

// close gives the browser a moment to save its profile, and waits until it has exited.
func (c *chromium) close() {
	_ = c.requests.Close()
	defer time.AfterFunc(exitTimeout, c.kill).Stop()
	_ = c.process.Wait()
	_ = c.answers.Close()
}

func (c *chromium) kill() {
	_ = c.process.Process.Kill()
	_ = c.answers.Close()
}

type object = map[string]any

// result has the fields of all the results that this package reads.
type result struct {
	TargetID         string
	SessionID        string
	ErrorText        string
	Result           struct{ Value any }
	ExceptionDetails *struct{ Exception struct{ Description string } }
}

// call sends a request and waits for its result. It kills the browser if ctx ends first.
func (c *chromium) call(ctx context.Context, method string, params object) (result, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, c.kill)()
	c.lastID++
	request := object{"id": c.lastID, "method": method, "params": params}
	if c.session != "" {
		request["sessionId"] = c.session
	}
	data, err := json.Marshal(request)
	if err != nil {
		return result{}, err
	}
	if _, err := c.requests.Write(append(data, 0)); err != nil {
		return result{}, err
	}
	r, err := readResult(c.reader, c.lastID)
	if err != nil {
		return r, fmt.Errorf("%s in %s: %w", method, c.process.Path, cmp.Or(ctx.Err(), err))
	}
	return r, nil
}

// readResult skips events until it finds the answer to a request.
func readResult(r *bufio.Reader, id int) (result, error) {
	for {
		data, err := r.ReadSlice(0)
		if err != nil {
			return result{}, err
		}
		var answer struct {
			ID     int
			Result result
			Error  *struct{ Message string }
		}
		if err := json.Unmarshal(data[:len(data)-1], &answer); err != nil {
			return result{}, err
		}
		switch {
		case answer.ID != id:
			continue
		case answer.Error != nil:
			return result{}, errors.New(answer.Error.Message)
		case answer.Result.ErrorText != "":
			return result{}, errors.New(answer.Result.ErrorText)
		case answer.Result.ExceptionDetails != nil:
			return result{}, errors.New(answer.Result.ExceptionDetails.Exception.Description)
		}
		return answer.Result, nil
	}
}

// openTab creates the tab, whose pages start with the given entries of localStorage.
func (c *chromium) openTab(ctx context.Context, storage map[string]string) error {
	target, err := c.call(ctx, "Target.createTarget", object{"url": "about:blank"})
	if err != nil {
		return err
	}
	attached, err := c.call(ctx, "Target.attachToTarget", object{"targetId": target.TargetID, "flatten": true})
	if err != nil {
		return err
	}
	c.session = attached.SessionID
	if _, err := c.call(ctx, "Page.enable", object{}); err != nil {
		return err
	}
	entries, err := json.Marshal(storage)
	if err != nil {
		return err
	}
	script := fmt.Sprintf("Object.assign(localStorage, %s)", entries)
	_, err = c.call(ctx, "Page.addScriptToEvaluateOnNewDocument", object{"source": script})
	return err
}

func (c *chromium) Navigate(ctx context.Context, url string) error {
	if _, err := c.call(ctx, "Page.navigate", object{"url": url}); err != nil {
		return err
	}
	_, err := c.Evaluate(ctx,
		`document.readyState === "complete" || new Promise(done => addEventListener("load", () => done(true)))`)
	return err
}

func (c *chromium) Evaluate(ctx context.Context, script string) (any, error) {
	r, err := c.call(ctx, "Runtime.evaluate", object{"expression": script, "awaitPromise": true})
	return r.Result.Value, err
}
