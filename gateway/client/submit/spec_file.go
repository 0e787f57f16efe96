package submit

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"strings"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// CheckHashes refuses a request from the named file that has a hash in hexadecimal instead of base64.
func CheckHashes(file string, req *operatorv1.SubmitPipelineRequest) error {
	for _, hash := range requestHashes(req) {
		if err := refuseHex(file, hash); err != nil {
			return err
		}
	}
	return nil
}

// requestHashes returns the names of the modules and the hashes of the blobs in a request.
func requestHashes(req *operatorv1.SubmitPipelineRequest) [][]byte {
	hashes := [][]byte{req.GetSpec().GetManifest().GetSha256()}
	for _, stage := range req.GetSpec().GetStages() {
		hashes = append(hashes, stage.GetTemplate().GetModule())
		for _, ref := range stage.GetTemplate().GetShared() {
			hashes = append(hashes, ref.GetSha256())
		}
	}
	for _, ref := range req.Chunks {
		hashes = append(hashes, ref.GetSha256())
	}
	for _, in := range req.Inputs {
		hashes = append(hashes, in.GetRef().GetSha256())
	}
	return hashes
}

// refuseHex returns an error if a hash was written in hexadecimal, as other commands print it. Such
// a text is valid base64 too, but of another length.
func refuseHex(file string, hash []byte) error {
	text := base64.RawStdEncoding.EncodeToString(hash)
	if len(hash) == 0 || len(hash) == sha256.Size || strings.Trim(text, "0123456789abcdefABCDEF") != "" {
		return nil
	}
	remedy := "write all 32 bytes in base64"
	if sum, err := hex.DecodeString(text); err == nil && len(sum) == sha256.Size {
		remedy = "write " + base64.StdEncoding.EncodeToString(sum)
	}
	return Usagef("%s: the hash %s is hexadecimal, but a SubmitPipelineRequest has bytes in base64: %s, "+
		"or name local files in a pipeline file (see shardy run --help)", file, text, remedy)
}
