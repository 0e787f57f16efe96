# build.sh fills in the targets and the directory, which GoReleaser cannot take from variables, and sets the variables.
version: 2
project_name: shardy
dist: "@WORK@/dist"
snapshot:
  version_template: "{{ .Env.RELEASE_VERSION }}"

builds:
  - &build
    id: shardy-worker
    binary: shardy-worker
    main: ./cmd/shardy-worker
    targets: ["@TARGETS@"]
    env:
      - CGO_ENABLED={{ index .Env (print "CGO_" .Os "_" .Arch) }}
      - CC={{ index .Env (print "CC_" .Os "_" .Arch) }}
    flags:
      - -trimpath
      - -buildvcs=true
      - -tags={{ index .Env (print "TAGS_" .Os "_" .Arch) }}
    ldflags:
      - -s -w -X {{ .ModulePath }}/cmd/internal/cmdline.release=v{{ .Version }}
      - '{{ if eq .Os "linux" }}-extldflags=-Wl,--gc-sections{{ end }}'
    mod_timestamp: "{{ .CommitTimestamp }}"
  - <<: *build
    id: shardy
    binary: shardy
    main: ./cmd/shardy
    skip: '{{ eq .Env.RELEASE_SCOPE "only-workers" }}'

# Package gateway/download reads these names.
archives:
  - &archive
    id: shardy-worker
    ids: [shardy-worker]
    name_template: "{{ .Binary }}_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
    format_overrides:
      - {goos: windows, formats: [zip]}
    files:
      - LICENSE
      - {src: "@WORK@/{{ .Os }}_{{ .Arch }}/NOTICES.txt", strip_parent: true}
  - <<: *archive
    id: shardy
    ids: [shardy]

nfpms:
  - formats: [deb]
    file_name_template: "shardy_{{ .Version }}_{{ .Arch }}"
    description: Verified computations on untrusted machines
    maintainer: "{{ .Env.MAINTAINER }}"
    license: Apache-2.0
    section: net
    dependencies: ["@LIBC@", libgcc-s1]
    recommends: [ca-certificates]
    suggests: [clang-19, flang-19, lld-19, llvm-19]
    contents:
      - {src: "@WORK@/share", dst: /usr/share/shardy, type: tree}
      - {src: "@WORK@/linux_{{ .Arch }}/NOTICES.txt", dst: /usr/share/doc/shardy/copyright}
      - {src: docs/deploy, dst: /usr/share/doc/shardy/examples, type: tree}

checksum:
  disable: true # build.sh also covers the files that it adds.
