module highwater/explore-reports

go 1.27

require github.com/twmb/franz-go v1.15.3

require (
	github.com/klauspost/compress v1.16.7 // indirect
	github.com/pierrec/lz4/v4 v4.1.18 // indirect
	github.com/twmb/franz-go/pkg/kmsg v1.7.0 // indirect
)
