//go:build (cgo || webgpu) && (linux || darwin) && (amd64 || arm64)

package gpu

import (
	"errors"
	"fmt"
	"strings"
	"structs"
	"unsafe"

	"github.com/ebitengine/purego"
)

// supportedVersion is the major version of wgpu-native that the structures below match. Versions of
// webgpu.h differ in field order and constant values, and the header has no version query of its
// own. Any other library is refused, because it would misread the structures.
const supportedVersion = 27

// handle is a pointer to an object that the library owns.
type handle uintptr

// These are the structures of webgpu.h that kernels need. Blank fields are padding or fields that
// stay zero.
type (
	stringView struct {
		data *byte
		size uintptr
	}
	label struct { // the common prefix of most descriptors
		_    structs.HostLayout
		next *source
		text stringView
	}
	source struct {
		_    structs.HostLayout
		next uintptr
		kind uint32
		_    uint32
		code stringView
	}
	extras struct { // WGPUInstanceExtras
		_        structs.HostLayout
		next     uintptr
		kind     uint32
		_        uint32
		backends uint64
		_        [8]uint64
	}
	instanceDescriptor struct {
		_    structs.HostLayout
		next *extras
		_    [3]uint64
	}
	callback struct {
		_        structs.HostLayout
		next     uintptr
		mode     uint32
		_        uint32
		function uintptr
		data     [2]uintptr
	}
	adapterOptions struct {
		_                               structs.HostLayout
		next                            uintptr
		level, power, fallback, backend uint32
		surface                         handle
	}
	adapterInfo struct {
		_                                         structs.HostLayout
		next                                      uintptr
		vendor, architecture, device, description stringView
		backend, kind, vendorID, deviceID         uint32
	}
	deviceDescriptor struct {
		_ structs.HostLayout
		label
		features   uintptr
		feature    uintptr
		limits     uintptr
		queue      label
		lost       callback
		uncaptured struct {
			next     uintptr
			function uintptr
			data     [2]uintptr
		}
	}
	bufferDescriptor struct {
		_ structs.HostLayout
		label
		usage, size uint64
		mapped      uint32
		_           uint32
	}
	layoutEntry struct {
		_          structs.HostLayout
		next       uintptr
		binding    uint32
		_          uint32
		visibility uint64
		buffer     struct {
			next    uintptr
			kind    uint32
			dynamic uint32
			least   uint64
		}
		_ [8]uint64 // sampler, texture and storage texture layouts; unused
	}
	layoutDescriptor struct {
		_ structs.HostLayout
		label
		count   uintptr
		entries *layoutEntry
	}
	pipelineLayoutDescriptor struct {
		_ structs.HostLayout
		label
		count   uintptr
		layouts *handle
	}
	pipelineDescriptor struct {
		_ structs.HostLayout
		label
		layout handle
		next   uintptr
		module handle
		entry  stringView
		count  uintptr
		values uintptr
	}
	groupEntry struct {
		_                structs.HostLayout
		next             uintptr
		binding          uint32
		_                uint32
		buffer           handle
		offset, size     uint64
		sampler, texture handle
	}
	groupDescriptor struct {
		_ structs.HostLayout
		label
		layout  handle
		count   uintptr
		entries *groupEntry
	}
)

const (
	instanceExtras  = 0x30006
	primaryBackends = 1<<0 | 1<<2 | 1<<3 // Vulkan, Metal and DirectX 12; the other backends are unsuitable for kernels
	sourceWGSL      = 2
	highPerformance = 2
	processEvents   = 2 // callback mode
	computeStage    = 4
	success         = 1
	noError         = 1

	mapRead = 1 << 0
	copySrc = 1 << 2
	copyDst = 1 << 3
	uniform = 1 << 6
	storage = 1 << 7

	uniformBinding  = 2
	storageBinding  = 3
	readOnlyBinding = 4
)

// library holds the functions of webgpu.h that kernels need.
type library struct {
	createInstance        func(*instanceDescriptor) handle
	requestAdapter        func(handle, *adapterOptions, callback) uint64
	adapterInfo           func(handle, *adapterInfo) uint32
	requestDevice         func(handle, *deviceDescriptor, callback) uint64
	queue                 func(handle) handle
	createModule          func(handle, *label) handle
	createLayout          func(handle, *layoutDescriptor) handle
	createPipelineLayout  func(handle, *pipelineLayoutDescriptor) handle
	createPipeline        func(handle, *pipelineDescriptor) handle
	createBuffer          func(handle, *bufferDescriptor) handle
	createGroup           func(handle, *groupDescriptor) handle
	createEncoder         func(handle, uintptr) handle
	beginPass             func(handle, uintptr) handle
	setPipeline           func(handle, handle)
	setGroup              func(handle, uint32, handle, uintptr, uintptr)
	dispatch              func(handle, uint32, uint32, uint32)
	endPass               func(handle)
	copyBuffer            func(handle, handle, uint64, handle, uint64, uint64)
	finish                func(handle, uintptr) handle
	submit                func(handle, uintptr, *handle)
	write                 func(handle, handle, uint64, *byte, uintptr)
	mapBuffer             func(handle, uint64, uintptr, uintptr, callback) uint64
	mapped                func(handle, uintptr, uintptr) *byte
	destroyBuffer         func(handle)
	pushScope             func(handle, uint32)
	popScope              func(handle, callback) uint64
	poll                  func(handle, uint32, uintptr) uint32
	releaseModule         func(handle)
	releaseLayout         func(handle)
	releasePipelineLayout func(handle)
	releasePipeline       func(handle)
	releaseBuffer         func(handle)
	releaseGroup          func(handle)
	releaseEncoder        func(handle)
	releasePass           func(handle)
	releaseCommands       func(handle)
}

// load opens a library, checks that it is the supported version of wgpu-native, and binds its
// functions.
func load(path string) (*library, error) {
	opened, err := purego.Dlopen(path, purego.RTLD_NOW|purego.RTLD_LOCAL)
	if err != nil {
		return nil, err
	}
	if _, err := purego.Dlsym(opened, "wgpuCreateInstance"); err != nil {
		return nil, fmt.Errorf("%s is not a WebGPU library: it lacks the functions of webgpu.h", path)
	}
	var version func() uint32
	if err := bind(opened, "GetVersion", &version); err != nil {
		return nil, fmt.Errorf("%s has the functions of webgpu.h, but is not wgpu-native: only wgpu-native %d is supported", path, supportedVersion)
	}
	if v := version(); v>>24 != supportedVersion {
		return nil, fmt.Errorf("%s is wgpu-native %d.%d: only version %d is supported",
			path, v>>24, v>>16&0xff, supportedVersion)
	}
	l := &library{}
	var missing []error
	for name, function := range map[string]any{
		"CreateInstance":                       &l.createInstance,
		"InstanceRequestAdapter":               &l.requestAdapter,
		"AdapterGetInfo":                       &l.adapterInfo,
		"AdapterRequestDevice":                 &l.requestDevice,
		"DeviceGetQueue":                       &l.queue,
		"DeviceCreateShaderModule":             &l.createModule,
		"DeviceCreateBindGroupLayout":          &l.createLayout,
		"DeviceCreatePipelineLayout":           &l.createPipelineLayout,
		"DeviceCreateComputePipeline":          &l.createPipeline,
		"DeviceCreateBuffer":                   &l.createBuffer,
		"DeviceCreateBindGroup":                &l.createGroup,
		"DeviceCreateCommandEncoder":           &l.createEncoder,
		"CommandEncoderBeginComputePass":       &l.beginPass,
		"ComputePassEncoderSetPipeline":        &l.setPipeline,
		"ComputePassEncoderSetBindGroup":       &l.setGroup,
		"ComputePassEncoderDispatchWorkgroups": &l.dispatch,
		"ComputePassEncoderEnd":                &l.endPass,
		"CommandEncoderCopyBufferToBuffer":     &l.copyBuffer,
		"CommandEncoderFinish":                 &l.finish,
		"QueueSubmit":                          &l.submit,
		"QueueWriteBuffer":                     &l.write,
		"BufferMapAsync":                       &l.mapBuffer,
		"BufferGetConstMappedRange":            &l.mapped,
		"BufferDestroy":                        &l.destroyBuffer,
		"DevicePushErrorScope":                 &l.pushScope,
		"DevicePopErrorScope":                  &l.popScope,
		"DevicePoll":                           &l.poll,
		"ShaderModuleRelease":                  &l.releaseModule,
		"BindGroupLayoutRelease":               &l.releaseLayout,
		"PipelineLayoutRelease":                &l.releasePipelineLayout,
		"ComputePipelineRelease":               &l.releasePipeline,
		"BufferRelease":                        &l.releaseBuffer,
		"BindGroupRelease":                     &l.releaseGroup,
		"CommandEncoderRelease":                &l.releaseEncoder,
		"ComputePassEncoderRelease":            &l.releasePass,
		"CommandBufferRelease":                 &l.releaseCommands,
	} {
		missing = append(missing, bind(opened, name, function))
	}
	return l, errors.Join(missing...)
}

// bind looks up a library function and stores it in the Go function variable that function points
// to.
func bind(opened uintptr, name string, function any) error {
	at, err := purego.Dlsym(opened, "wgpu"+name)
	if err == nil {
		purego.RegisterFunc(function, at)
	}
	return err
}

// toStringView returns s in the library's string format. s MUST stay alive until the call that uses
// it has returned.
func toStringView(s string) stringView {
	return stringView{data: unsafe.StringData(s), size: uintptr(len(s))}
}

// maxMessageBytes limits the length of a string that is read from the library.
const maxMessageBytes = 4096

// goString copies a string from the library and collapses its white space, so that it forms one
// line.
func (v stringView) goString() string {
	if v.data == nil {
		return ""
	}
	if v.size == ^uintptr(0) { // the string is NUL-terminated
		for v.size = 0; v.size < maxMessageBytes && *(*byte)(unsafe.Add(unsafe.Pointer(v.data), v.size)) != 0; {
			v.size++
		}
	}
	return strings.Join(strings.Fields(string(unsafe.Slice(v.data, min(v.size, maxMessageBytes)))), " ")
}
