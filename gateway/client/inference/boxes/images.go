package boxes

import (
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/modelconfig"
	"github.com/shardy-network/orchestrator/gateway/client/inference/raster"
)

// UsualImages returns how the family after which the format is named prepares its images. It has a warning if other
// families with the same outputs do that differently.
func (d *Decoder) UsualImages() modelconfig.Image {
	m := modelconfig.Image{Source: "usual for " + d.format.name, Pixels: "0..1", Fit: raster.Stretch}
	exception := ""
	switch d.format {
	case yolov5, yolov7, yolov8, yolov10:
		m.Fit = raster.Letterbox
	case yoloNAS:
		m.Fit = raster.Letterbox
		exception = "some exports need --pixels 0..255"
	case ultraface:
		m.Pixels = "0..255"
		m.Mean = []float32{127}
		m.Deviation = []float32{128}
		exception = "an SSD other than UltraFace may need another --mean and --std"
	case detr:
		m.Pixels = "imagenet"
	case rtdetr:
		exception = "Deformable DETR and RF-DETR need --pixels imagenet"
	case torchvision:
		exception = "detectors other than SSD may need --fit pad and other --pixels"
	case tensorflow:
		exception = "a floating-point input may need --pixels -1..1 or 0..255"
	}
	if exception != "" {
		m.Warnings = []string{"the preparation of images is assumed from the outputs, but " + exception}
	}
	return m
}
