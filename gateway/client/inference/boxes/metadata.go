package boxes

import (
	"errors"
	"fmt"
	"image"

	"go.yaml.in/yaml/v4"
)

// Limits on metadata, which comes from the model's file.
const (
	maxMetadataBytes = 1 << 20
	maxClasses       = 1 << 16
)

// parseLiteral parses a value that Ultralytics has written as a Python literal. Its lists and dictionaries are also
// valid YAML.
func parseLiteral(text string) *yaml.Node {
	var document yaml.Node
	if len(text) > maxMetadataBytes || yaml.Unmarshal([]byte(text), &document) != nil || len(document.Content) != 1 {
		return &yaml.Node{}
	}
	return document.Content[0]
}

// Names returns the class names in the metadata of an Ultralytics model, or nil if there are none.
func Names(metadata map[string]string) (names []string, err error) {
	if metadata["names"] == "" {
		return nil, nil
	}
	invalid := errors.New("the class names in the model's metadata cannot be read: give them with --classes")
	switch node := parseLiteral(metadata["names"]); node.Kind {
	case yaml.SequenceNode:
		for _, name := range node.Content {
			names = append(names, name.Value)
		}
	case yaml.MappingNode:
		for i := 0; i+1 < len(node.Content); i += 2 {
			var class int
			if _, err := fmt.Sscan(node.Content[i].Value, &class); err != nil || class < 0 || class >= maxClasses {
				return nil, invalid
			}
			names = append(names, make([]string, max(class+1-len(names), 0))...)
			names[class] = node.Content[i+1].Value
		}
	default:
		return nil, invalid
	}
	return names, nil
}

// InputSize returns the image size in the metadata of an Ultralytics model, or false if there is none.
func InputSize(metadata map[string]string) (image.Point, bool) {
	node := parseLiteral(metadata["imgsz"])
	sides := node.Content // height and width
	if node.Kind == yaml.ScalarNode {
		sides = []*yaml.Node{node, node}
	}
	var size image.Point
	ok := node.Kind != yaml.MappingNode && len(sides) == 2 && sides[0].Decode(&size.Y) == nil && sides[1].Decode(&size.X) == nil
	return size, ok && size.X > 0 && size.Y > 0
}

// CheckTask refuses an Ultralytics model whose output has masks, key points or angles where a detector has scores.
func CheckTask(metadata map[string]string) error {
	switch task := metadata["task"]; task {
	case "segment", "pose", "obb", "classify":
		return fmt.Errorf("--boxes requires a model for the task detect, but this one is for %s: omit --boxes to write its outputs as they are", task)
	}
	return nil
}
