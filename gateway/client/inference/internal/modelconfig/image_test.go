package modelconfig

import "testing"

func TestCompositeProcessorTakesPrecedence(t *testing.T) {
	for composite, want := range map[string]int{`{"image_processor": {"size": 4}}`: 4, `{"patch_size": 14}`: 8} {
		files := filesOf(map[string]string{"processor_config.json": composite, "preprocessor_config.json": `{"size": 8}`})
		if m, err := files.Image(); err != nil || m.Size.X != want {
			t.Errorf("%s: got %+v, %v", composite, m, err)
		}
	}
}
