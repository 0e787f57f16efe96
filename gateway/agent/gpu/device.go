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

// An operating system may reset a GPU that is busy for two seconds, and the display freezes while
// it is busy. Work is therefore split into submissions that should each take about submissionTarget
// at the speed measured so far. That speed can be too high, because a kernel's cost in operations
// is an upper bound and early workgroups may be cheaper than later ones. maxSubmissionOps therefore
// caps each submission.
const (
	submissionTarget = 50 * time.Millisecond
	maxSubmissionOps = 1e10 // even a slow GPU does this many operations within a second
	initialSpeed     = 1e7  // operations per second, assumed until a kernel has been timed
)

// maxCompiled is the number of compiled kernels that a device caches.
const maxCompiled = 16

// device is an open GPU. It must be used from one OS thread, because the library tracks errors per
// thread.
type device struct {
	*library
	device, deviceQueue handle
	name                Name

	// These are C function pointers that record their arguments in the fields below. Each receives
	// a status and a message. objectCallback also receives an object, and scopeCallback an error
	// type.
	objectCallback, statusCallback, scopeCallback uintptr
	// status, object and message hold the arguments of the last callback.
	status  uint32
	object  handle
	message string
	done    bool
	lost    string

	compiled []*compiledKernel // least recently used first
}

// compiledKernel is a kernel that has been compiled for the device.
type compiledKernel struct {
	*Kernel
	layout       handle
	offsetBuffer handle // a submission's first workgroup, which the shader adds to workgroup IDs
	offsetGroup  handle // bind group of offsetBuffer
	passes       map[string]handle
	speed        float64 // estimated operations per second
	release      func()
}

// open loads a library and opens its highest-performance GPU.
func open(path string) (backend, error) {
	runtime.LockOSThread()
	l, err := load(path)
	if err != nil {
		return nil, err
	}
	d := &device{library: l}
	// A string view that is passed by value occupies two registers on the supported platforms, so
	// it appears as two parameters.
	d.objectCallback = purego.NewCallback(func(status uint32, object handle, data *byte, size, _, _ uintptr) {
		d.recordCallback(status, object, stringView{data: data, size: size})
	})
	d.statusCallback = purego.NewCallback(func(status uint32, data *byte, size, _, _ uintptr) {
		d.recordCallback(status, 0, stringView{data: data, size: size})
	})
	d.scopeCallback = purego.NewCallback(func(status, kind uint32, data *byte, size, _, _ uintptr) {
		d.recordCallback(status, handle(kind), stringView{data: data, size: size})
	})
	lost := purego.NewCallback(func(_ uintptr, _ uint32, data *byte, size, _, _ uintptr) {
		d.lost = "the GPU device was lost: " + stringView{data: data, size: size}.goString()
	})
	// Without this callback, an error that no error scope catches would abort the process.
	uncaptured := purego.NewCallback(func(_ uintptr, _ uint32, data *byte, size, _, _ uintptr) {
		d.lost = "the GPU failed: " + stringView{data: data, size: size}.goString()
	})
	instance := l.createInstance(&instanceDescriptor{next: &extras{kind: instanceExtras, backends: primaryBackends}})
	l.requestAdapter(instance, &adapterOptions{power: highPerformance}, d.newCallback(d.objectCallback))
	if !d.done || d.status != success {
		return nil, fmt.Errorf("%w: %s", errNoAdapter, d.message)
	}
	adapter := d.object
	var info adapterInfo
	if l.adapterInfo(adapter, &info) == success {
		d.name = Name{
			Vendor:       info.vendor.goString(),
			Architecture: info.architecture.goString(),
			Description:  info.device.goString() + " " + info.description.goString(),
		}
	}
	description := &deviceDescriptor{lost: callback{mode: processEvents, function: lost}}
	description.uncaptured.function = uncaptured
	l.requestDevice(adapter, description, d.newCallback(d.objectCallback))
	if !d.done || d.status != success {
		return nil, fmt.Errorf("cannot open GPU %s: %s", d.name, d.message)
	}
	d.device = d.object
	d.deviceQueue = l.queue(d.device)
	return d, nil
}

func (d *device) newCallback(function uintptr) callback {
	d.done = false
	d.message = ""
	return callback{mode: processEvents, function: function}
}

func (d *device) recordCallback(status uint32, object handle, message stringView) {
	d.status = status
	d.object = object
	d.message = message.goString()
	d.done = true
}

// wait polls the device until the submitted work is done and the last call's callback has run.
func (d *device) wait(action string) error {
	for !d.done && d.lost == "" {
		d.poll(d.device, 1, 0)
	}
	switch {
	case d.lost != "":
		return errors.New(d.lost)
	case d.status != success:
		return fmt.Errorf("%s: %s", action, d.message)
	}
	return nil
}

func (d *device) deviceName() Name { return d.name }

func (d *device) isLost() bool { return d.lost != "" }

// withErrorScopes calls do, and returns any validation or out-of-memory error that the library
// reported meanwhile. Objects whose creation failed MUST NOT be submitted, because the library
// would abort the process.
func (d *device) withErrorScopes(do func()) error {
	const kinds = 2 // error filters: validation and out of memory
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
		return fmt.Errorf("the GPU reported an error: %s", message)
	}
	return nil
}

// compute returns the kernel's output. It fails if the library reported any error, even if there is
// an output.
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

// kernel returns the compiled form of k, from the cache if possible.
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
		entries[i].binding = uint32(i)
		entries[i].visibility = computeStage
		entries[i].buffer.kind = readOnlyBinding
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
	module := d.createModule(d.device, &label{
		next: &source{kind: sourceWGSL, code: toStringView(zeroWorkgroupMemory(k.Shader))},
	})
	for _, p := range k.Passes {
		if _, ok := c.passes[p.Entry]; !ok {
			c.passes[p.Entry] = d.createPipeline(d.device, &pipelineDescriptor{
				layout: pipelineLayout,
				module: module,
				entry:  toStringView(p.Entry),
			})
		}
	}
	c.offsetBuffer = d.createBuffer(d.device, &bufferDescriptor{usage: uniform | copyDst, size: 16})
	c.offsetGroup = d.createGroup(d.device, &groupDescriptor{
		layout:  offsetLayout,
		count:   1,
		entries: &groupEntry{buffer: c.offsetBuffer, size: 16},
	})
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

// runBuffers holds the GPU buffers of one run.
type runBuffers struct {
	*device
	buffers []handle // one for each of the kernel's buffers
	result  handle   // mappable copy of the output, for the CPU to read
	group   handle
}

func (m *runBuffers) allocate(c *compiledKernel) {
	entries := make([]groupEntry, len(c.Buffers))
	for i, b := range c.Buffers {
		m.buffers = append(m.buffers,
			m.createBuffer(m.device.device, &bufferDescriptor{usage: storage | copyDst | copySrc, size: uint64(b.Bytes)}))
		entries[i] = groupEntry{binding: uint32(i), buffer: m.buffers[i], size: uint64(b.Bytes)}
	}
	m.result = m.createBuffer(m.device.device, &bufferDescriptor{usage: mapRead | copyDst, size: uint64(c.Output())})
	m.group = m.createGroup(m.device.device, &groupDescriptor{
		layout:  c.layout,
		count:   uintptr(len(entries)),
		entries: &entries[0],
	})
}

func (m *runBuffers) free() {
	m.releaseGroup(m.group)
	for _, b := range append(m.buffers, m.result) {
		m.destroyBuffer(b)
		m.releaseBuffer(b)
	}
}

// run uploads the input, runs every pass, and reads back the output.
func (d *device) run(c *compiledKernel, m *runBuffers, input []byte) ([]byte, error) {
	for i, b := range c.Buffers {
		if !b.Write {
			d.write(d.deviceQueue, m.buffers[i], 0, &input[0], uintptr(b.Bytes))
			input = input[b.Bytes:]
		}
	}
	for _, p := range c.Passes {
		costPerGroup := max(float64(p.Cost)/groupCount(p.Groups), 1)
		for piece := range splitWorkgroups(p.Groups, func() float64 {
			return min(c.speed*submissionTarget.Seconds(), maxSubmissionOps) / costPerGroup
		}) {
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
	if err := d.wait("cannot read the output"); err != nil {
		return nil, err
	}
	return slices.Clone(unsafe.Slice(d.mapped(m.result, 0, size), size)), nil
}

// submitBox runs one box of workgroups and waits for it to finish.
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

// submitEncoder submits an encoder's commands and releases the encoder.
func (d *device) submitEncoder(encoder handle) {
	commands := d.finish(encoder, 0)
	d.submit(d.deviceQueue, 1, &commands)
	d.releaseCommands(commands)
	d.releaseEncoder(encoder)
}
