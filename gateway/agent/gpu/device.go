//go:build (cgo || webgpu) && (linux || darwin) && (amd64 || arm64)

package gpu

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"
	"unsafe"

	"github.com/ebitengine/purego"
)

// Systems reset a card that is busy for two seconds, and the screen stands still meanwhile: so work is cut into submissions of this
// length. The cost is the largest possible: what comes first may cost less than what follows.
const (
	submissionTarget = 50 * time.Millisecond
	maxSubmissionOps = 1e10 // operations in one, which also a slow card does within a second
	initialSpeed     = 1e7  // operations a second, before a kernel has shown its own
)

// maxCompiled is how many kernels a device keeps.
const maxCompiled = 16

// device is a card. It belongs to one thread: the library keeps what is wrong for the thread that asked.
type device struct {
	*library
	device, deviceQueue handle // line: the queue
	name                Name

	objectCallback, statusCallback, scopeCallback uintptr // callbacks by what they are told: an object, only a text, and the kind of an error
	status                                        uint32  // what the last callback was told
	object                                        handle
	message                                       string
	done                                          bool
	lost                                          string

	compiled []*compiledKernel // the newest is the last
}

// compiled is a kernel that the card has.
type compiledKernel struct {
	*Kernel
	layout       handle
	offsetBuffer handle // buffer: where a submission begins, which is added to the ids of workgroups
	offsetGroup  handle // group of it
	passes       map[string]handle
	speed        float64 // operations a second
	release      func()
}

// open loads a library and takes its best card.
func open(path string) (backend, error) {
	runtime.LockOSThread()
	l, err := load(path)
	if err != nil {
		return nil, err
	}
	d := &device{library: l}
	// A string that is passed by value takes two registers here.
	d.objectCallback = purego.NewCallback(func(status uint32, object handle, data *byte, size, _, _ uintptr) {
		d.recordCallback(status, object, stringView{data, size})
	})
	d.statusCallback = purego.NewCallback(func(status uint32, data *byte, size, _, _ uintptr) {
		d.recordCallback(status, 0, stringView{data, size})
	})
	d.scopeCallback = purego.NewCallback(func(status, kind uint32, data *byte, size, _, _ uintptr) {
		d.recordCallback(status, handle(kind), stringView{data, size})
	})
	lost := purego.NewCallback(func(_ uintptr, _ uint32, data *byte, size, _, _ uintptr) {
		d.lost = "the card was lost: " + stringView{data, size}.goString()
	})
	// What no scope catches would end the process.
	uncaptured := purego.NewCallback(func(_ uintptr, _ uint32, data *byte, size, _, _ uintptr) {
		d.lost = "the card failed: " + stringView{data, size}.goString()
	})
	instance := l.createInstance(&instanceDescriptor{next: &extras{kind: instanceExtras, backends: primaryBackends}})
	l.requestAdapter(instance, &adapterOptions{power: highPerformance}, d.newCallback(d.objectCallback))
	if !d.done || d.status != success {
		return nil, fmt.Errorf("%w: %s", errNoAdapter, d.message)
	}
	adapter := d.object
	var info adapterInfo
	if l.adapterInfo(adapter, &info) == success {
		d.name = Name{info.vendor.goString(), info.architecture.goString(), info.device.goString() + " " + info.description.goString()}
	}
	description := &deviceDescriptor{lost: callback{mode: processEvents, function: lost}}
	description.uncaptured.function = uncaptured
	l.requestDevice(adapter, description, d.newCallback(d.objectCallback))
	if !d.done || d.status != success {
		return nil, fmt.Errorf("the graphics card %s cannot be opened: %s", d.name, d.message)
	}
	d.device = d.object
	d.deviceQueue = l.queue(d.device)
	return d, nil
}

func (d *device) newCallback(function uintptr) callback {
	d.done, d.message = false, ""
	return callback{mode: processEvents, function: function}
}

func (d *device) recordCallback(status uint32, object handle, message stringView) {
	d.status, d.object, d.message, d.done = status, object, message.goString(), true
}

// wait waits for the work that was submitted, and for the callback of the last call.
func (d *device) wait(what string) error {
	for !d.done && d.lost == "" {
		d.poll(d.device, 1, 0)
	}
	switch {
	case d.lost != "":
		return errors.New(d.lost)
	case d.status != success:
		return fmt.Errorf("%s: %s", what, d.message)
	}
	return nil
}

func (d *device) deviceName() Name { return d.name }

func (d *device) isLost() bool { return d.lost != "" }

// checked does what the library may refuse, and returns why it did. What was refused MUST NOT be submitted: the library would end the
// process.
func (d *device) withErrorScopes(do func()) error {
	const kinds = 2 // of errors that can be asked for: invalid, and out of memory
	for kind := range uint32(kinds) {
		d.pushScope(d.device, kind+1)
	}
	do()
	message := ""
	for range kinds {
		d.popScope(d.device, d.newCallback(d.scopeCallback))
		if d.done && d.status == success && d.object != noError && message == "" {
			message = d.message
		}
	}
	switch {
	case d.lost != "":
		return errors.New(d.lost)
	case message != "":
		return fmt.Errorf("the graphics card refuses: %s", message)
	}
	return nil
}

// compute returns the result, or an error: what the card has not computed without one is none.
func (d *device) compute(k *Kernel, input []byte) (output []byte, err error) {
	c, err := d.kernel(k)
	if err != nil {
		return nil, err
	}
	m := &runBuffers{device: d}
	defer m.free()
	if err := d.withErrorScopes(func() { m.allocate(c) }); err != nil {
		return nil, err
	}
	var failed error
	if err := d.withErrorScopes(func() { output, failed = d.run(c, m, input) }); err != nil {
		return nil, err
	}
	return output, failed
}

// kernel finds or compiles a kernel.
func (d *device) kernel(k *Kernel) (*compiledKernel, error) {
	at := slices.IndexFunc(d.compiled, func(c *compiledKernel) bool { return string(c.text) == string(k.text) })
	if at >= 0 {
		c := d.compiled[at]
		d.compiled = append(slices.Delete(d.compiled, at, at+1), c)
		return c, nil
	}
	if len(d.compiled) == maxCompiled {
		d.compiled[0].release()
		d.compiled = slices.Delete(d.compiled, 0, 1)
	}
	var c *compiledKernel
	if err := d.withErrorScopes(func() { c = d.compile(k) }); err != nil {
		c.release()
		return nil, err
	}
	d.compiled = append(d.compiled, c)
	return c, nil
}

func (d *device) compile(k *Kernel) *compiledKernel {
	c := &compiledKernel{Kernel: k, passes: map[string]handle{}, speed: initialSpeed}
	entries := make([]layoutEntry, len(k.Buffers))
	for i, b := range k.Buffers {
		entries[i].binding, entries[i].visibility, entries[i].buffer.kind = uint32(i), computeStage, readOnlyBinding
		if b.Write {
			entries[i].buffer.kind = storageBinding
		}
	}
	c.layout = d.createLayout(d.device, &layoutDescriptor{count: uintptr(len(entries)), entries: &entries[0]})
	offsetEntry := layoutEntry{visibility: computeStage}
	offsetEntry.buffer.kind = uniformBinding
	offsetLayout := d.createLayout(d.device, &layoutDescriptor{count: 1, entries: &offsetEntry})
	layouts := []handle{c.layout, offsetLayout}
	pipelineLayout := d.createPipelineLayout(d.device, &pipelineLayoutDescriptor{count: 2, layouts: &layouts[0]})
	module := d.createModule(d.device, &label{next: &source{kind: sourceWGSL, code: toStringView(zeroWorkgroupMemory(k.Shader))}})
	for _, p := range k.Passes {
		if _, ok := c.passes[p.Entry]; !ok {
			c.passes[p.Entry] = d.createPipeline(d.device, &pipelineDescriptor{layout: pipelineLayout, module: module, entry: toStringView(p.Entry)})
		}
	}
	c.offsetBuffer = d.createBuffer(d.device, &bufferDescriptor{usage: uniform | copyDst, size: 16})
	c.offsetGroup = d.createGroup(d.device, &groupDescriptor{layout: offsetLayout, count: 1, entries: &groupEntry{buffer: c.offsetBuffer, size: 16}})
	d.releaseModule(module)
	d.releasePipelineLayout(pipelineLayout)
	d.releaseLayout(offsetLayout)
	c.release = func() {
		for _, p := range c.passes {
			d.releasePipeline(p)
		}
		d.releaseGroup(c.offsetGroup)
		d.releaseBuffer(c.offsetBuffer)
		d.releaseLayout(c.layout)
	}
	return c
}

// memory is the buffers of one run.
type runBuffers struct {
	*device
	buffers []handle // of the kernel
	result  handle   // where the processor reads it
	group   handle
}

func (m *runBuffers) allocate(c *compiledKernel) {
	entries := make([]groupEntry, len(c.Buffers))
	for i, b := range c.Buffers {
		m.buffers = append(m.buffers, m.createBuffer(m.device.device, &bufferDescriptor{usage: storage | copyDst | copySrc, size: uint64(b.Bytes)}))
		entries[i] = groupEntry{binding: uint32(i), buffer: m.buffers[i], size: uint64(b.Bytes)}
	}
	m.result = m.createBuffer(m.device.device, &bufferDescriptor{usage: mapRead | copyDst, size: uint64(c.Output())})
	m.group = m.createGroup(m.device.device, &groupDescriptor{layout: c.layout, count: uintptr(len(entries)), entries: &entries[0]})
}

func (m *runBuffers) free() {
	m.releaseGroup(m.group)
	for _, b := range append(m.buffers, m.result) {
		m.destroyBuffer(b)
		m.releaseBuffer(b)
	}
}

// run gives a kernel its input, and the card the kernel.
func (d *device) run(c *compiledKernel, m *runBuffers, input []byte) ([]byte, error) {
	for i, b := range c.Buffers {
		if !b.Write {
			d.write(d.deviceQueue, m.buffers[i], 0, &input[0], uintptr(b.Bytes))
			input = input[b.Bytes:]
		}
	}
	for _, p := range c.Passes {
		costPerGroup := max(float64(p.Cost)/groupCount(p.Groups), 1)
		for piece := range splitWorkgroups(p.Groups, func() float64 { return min(c.speed*submissionTarget.Seconds(), maxSubmissionOps) / costPerGroup }) {
			begun := time.Now()
			if err := d.submitBox(c, c.passes[p.Entry], m.group, piece); err != nil {
				return nil, err
			}
			speed := costPerGroup * groupCount(piece.size) / max(time.Since(begun).Seconds(), 1e-4)
			c.speed = min(speed, 4*c.speed)
		}
	}
	size := uintptr(c.Output())
	encoder := d.createEncoder(d.device, 0)
	d.copyBuffer(encoder, m.buffers[len(m.buffers)-1], 0, m.result, 0, uint64(size))
	d.submitEncoder(encoder)
	d.mapBuffer(m.result, mapRead, 0, size, d.newCallback(d.statusCallback))
	if err := d.wait("the result cannot be read"); err != nil {
		return nil, err
	}
	return slices.Clone(unsafe.Slice(d.mapped(m.result, 0, size), size)), nil
}

// submitPiece has the card compute some workgroups, and waits for it.
func (d *device) submitBox(c *compiledKernel, pipeline, group handle, piece box) error {
	offset := [4]uint32{piece.at[0], piece.at[1], piece.at[2]}
	d.write(d.deviceQueue, c.offsetBuffer, 0, (*byte)(unsafe.Pointer(&offset)), unsafe.Sizeof(offset))
	encoder := d.createEncoder(d.device, 0)
	pass := d.beginPass(encoder, 0)
	d.setPipeline(pass, pipeline)
	d.setGroup(pass, 0, group, 0, 0)
	d.setGroup(pass, 1, c.offsetGroup, 0, 0)
	d.dispatch(pass, piece.size[0], piece.size[1], piece.size[2])
	d.endPass(pass)
	d.releasePass(pass)
	d.submitEncoder(encoder)
	d.poll(d.device, 1, 0)
	if d.lost != "" {
		return errors.New(d.lost)
	}
	return nil
}

// send submits what an encoder has, and is the end of it.
func (d *device) submitEncoder(encoder handle) {
	commands := d.finish(encoder, 0)
	d.submit(d.deviceQueue, 1, &commands)
	d.releaseCommands(commands)
	d.releaseEncoder(encoder)
}
