# Compiles the extension modules of pandas, in its source directory. compile.sh sets CC, CYTHON and NUMPY.
libs := pandas/_libs
cython_sources := $(sort $(wildcard $(libs)/*.pyx $(libs)/*/*.pyx))
c_sources := $(sort $(shell find $(libs)/src -name '*.c'))
templates := $(basename $(wildcard $(libs)/*.pxi.in))

flags := -Os -fwrapv -fno-strict-aliasing -Wno-macro-redefined -Werror=incompatible-pointer-types \
	-DCYTHON_INLINE= -DCYTHON_CLINE_IN_TRACEBACK=0 -DNPY_NO_DEPRECATED_API=0 -D_WASI_EMULATED_SIGNAL \
	-include references.h -I$(libs)/include -ffile-prefix-map=$(NUMPY)=numpy \
	-I$(NUMPY)/source/numpy/_core/include -I$(NUMPY)/build/numpy/_core
cython := $(CYTHON) -3 --fast-fail --no-c-in-traceback -X always_allow_keywords=true -I ../declarations

# pandas has its own versions of these functions of NumPy.
copied := add_minutes_to_datetimestruct get_datetime_metadata_from_dtype get_datetimestruct_days is_leapyear
renames := $(foreach name,$(copied),-D$(name)=pandas_$(name))
$(libs)/src/datetime/%.o $(libs)/src/vendored/numpy/%.o: flags += $(renames)

# JSON of the default depth would exhaust the budget of nested WebAssembly calls, which ends the job.
$(libs)/src/vendored/ujson/%.o: flags += -DJSON_MAX_RECURSION_DEPTH=200 -DJSON_MAX_OBJECT_DEPTH=200

.SECONDARY:

../package.a: $(cython_sources:.pyx=.o) $(c_sources:.c=.o)
	llvm-ar-19 qcsD $@ $^

%.pxi: %.pxi.in
	$(BUILD_PYTHON) generate_pxi.py $< -o $(libs)

%.c: %.pyx | $(templates)
	$(cython) $< -o $@

%.cpp: %.pyx | $(templates)
	$(cython) --cplus $< -o $@

%.o: %.c
	$(CC) $(flags) -c $< -o $@

$(libs)/window/aggregations.o: $(libs)/window/aggregations.cpp
	$(CC) $(flags) -nostdinc++ -isystem /usr/lib/llvm-19/include/wasm32-wasi/c++/v1 -c $< -o $@
