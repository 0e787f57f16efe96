package plan

import (
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// operator describes how an ONNX operator is lowered to steps.
type operator struct {
	lower                func(c *call) []*value
	minInputs, maxInputs int
	attributes           string // space-separated names of the supported attributes
}

func (o operator) check(n *onnx.Node) {
	known := strings.Fields(o.attributes)
	var unknown []string
	for name := range n.Attributes {
		if !slices.Contains(known, name) {
			unknown = append(unknown, name)
		}
	}
	if len(unknown) > 0 {
		slices.Sort(unknown)
		fail("attribute %s is not supported", strings.Join(unknown, ", "))
	}
	if len(n.Inputs) < o.minInputs || len(n.Inputs) > o.maxInputs {
		fail("the node has %d inputs, want %d to %d", len(n.Inputs), o.minInputs, o.maxInputs)
	}
	if len(n.Outputs) == 0 {
		fail("the node has no output")
	}
}

const maxInputs = 10_000 // for variadic operators

// Operators returns the sorted names of all supported operators.
func Operators() []string {
	var all []string
	for name := range operators {
		if name != swish && name != dividedSwish {
			all = append(all, name)
		}
	}
	slices.Sort(all)
	return all
}

var operators map[string]operator

func init() { // a variable initialiser would form a cycle with the functions in the table
	operators = map[string]operator{
		"Conv":                  {one((*call).conv), 2, 3, "auto_pad dilations group kernel_shape pads strides"},
		"ConvTranspose":         {one((*call).convTranspose), 2, 3, "auto_pad dilations group kernel_shape output_padding output_shape pads strides"},
		"Gemm":                  {one((*call).gemm), 2, 3, "alpha beta broadcast transA transB"},
		"MatMul":                {one((*call).matMul), 2, 2, ""},
		"BatchNormalization":    {one((*call).batchNorm), 5, 5, "consumed_inputs epsilon is_test momentum spatial training_mode"},
		"InstanceNormalization": {one((*call).instanceNorm), 3, 3, "epsilon"},
		"LayerNormalization":    {one((*call).layerNorm), 2, 3, "axis epsilon stash_type"},
		"LRN":                   {one((*call).lrn), 1, 1, "alpha beta bias size"},

		"QuantizeLinear":        {one((*call).quantizeLinear), 2, 3, "axis block_size output_dtype precision saturate"},
		"DequantizeLinear":      {one((*call).dequantizeLinear), 2, 3, "axis block_size output_dtype"},
		"DynamicQuantizeLinear": {(*call).dynamicQuantizeLinear, 1, 1, ""},
		"ConvInteger":           {one((*call).convInteger), 2, 4, "auto_pad dilations group kernel_shape pads strides"},
		"MatMulInteger":         {one((*call).matMulInteger), 2, 4, ""},
		"QLinearConv":           {one((*call).qLinearConv), 8, 9, "auto_pad dilations group kernel_shape pads strides"},
		"QLinearMatMul":         {one((*call).qLinearMatMul), 8, 8, ""},
		"com.microsoft:QGemm":   {one((*call).qGemm), 6, 9, "alpha transA transB"},

		"MaxPool":           {one((*call).pool), 1, 1, "auto_pad ceil_mode dilations kernel_shape pads storage_order strides"},
		"AveragePool":       {one((*call).pool), 1, 1, "auto_pad ceil_mode count_include_pad dilations kernel_shape pads strides"},
		"LpPool":            {one((*call).lpPool), 1, 1, "auto_pad ceil_mode dilations kernel_shape p pads strides"},
		"GlobalLpPool":      {one((*call).lpPool), 1, 1, "p"},
		"GlobalAveragePool": {one((*call).globalPool), 1, 1, ""},
		"GlobalMaxPool":     {one((*call).globalPool), 1, 1, ""},
		"Softmax":           {one((*call).softmax), 1, 1, "axis"},
		"LogSoftmax":        {one((*call).softmax), 1, 1, "axis"},
		"ArgMax":            {one((*call).reduction), 1, 1, "axis keepdims select_last_index"},
		"ArgMin":            {one((*call).reduction), 1, 1, "axis keepdims select_last_index"},

		"Reshape":      {one((*call).reshape), 1, 2, "shape allowzero"},
		"Flatten":      {one((*call).flatten), 1, 1, "axis"},
		"Squeeze":      {one((*call).squeeze), 1, 2, "axes"},
		"Unsqueeze":    {one((*call).unsqueeze), 1, 2, "axes"},
		"Transpose":    {one((*call).transpose), 1, 1, "perm"},
		"Identity":     {one(func(c *call) *value { return c.arg(0) }), 1, 1, ""},
		"Dropout":      {one((*call).dropout), 1, 3, "ratio seed"},
		"Slice":        {one((*call).slice), 1, 5, "starts ends axes steps"},
		"Split":        {(*call).split, 1, 2, "axis split num_outputs"},
		"Concat":       {one((*call).concat), 1, maxInputs, "axis"},
		"Expand":       {one((*call).expand), 2, 2, ""},
		"Tile":         {one((*call).tile), 2, 2, ""},
		"Gather":       {one((*call).gather), 2, 2, "axis"},
		"Pad":          {one((*call).pad), 1, 4, "mode pads value"},
		"DepthToSpace": {one((*call).depthToSpace), 1, 1, "blocksize mode"},
		"SpaceToDepth": {one((*call).spaceToDepth), 1, 1, "blocksize"},
		"Resize":       {one((*call).resize), 1, 4, "antialias axes coordinate_transformation_mode cubic_coeff_a exclude_outside extrapolation_value keep_aspect_ratio_policy mode nearest_mode"},
		"Upsample":     {one((*call).resize), 1, 2, "mode scales"},
		"Where":        {one((*call).where), 3, 3, ""},
		"Cast":         {one((*call).cast), 1, 1, "round_mode saturate to"},
		"CastLike":     {one(func(c *call) *value { return c.converted(c.arg(0), c.arg(1).kind) }), 2, 2, "round_mode saturate"},
		"If":           {(*call).lowerIf, 1, 1, "then_branch else_branch"},
		"Loop":         {(*call).loop, 2, maxInputs, "body"},
		"Scan":         {(*call).scan, 1, maxInputs, "body num_scan_inputs"},
		"LSTM":         {(*call).lstm, 3, 8, "activations direction hidden_size input_forget layout"},
		"GRU":          {(*call).gru, 3, 6, "activations direction hidden_size layout linear_before_reset"},

		"Constant":        {one((*call).constant), 0, 0, "value value_float value_floats value_int value_ints value_string value_strings"},
		"ConstantOfShape": {one((*call).constantOfShape), 1, 1, "value"},
		"Shape":           {one((*call).shape), 1, 1, "start end"},
		"Size":            {one(func(c *call) *value { return intConstant([]int64{int64(size(c.arg(0).dims))}) }), 1, 1, ""},
		"Range":           {one((*call).lowerRange), 3, 3, ""},
	}
	for name := range binaryCodes {
		operators[name] = operator{one((*call).combineAll), 2, 2, "axis broadcast"}
	}
	for _, name := range []string{"Sum", "Mean", "Max", "Min"} {
		operators[name] = operator{one((*call).combineAll), 1, maxInputs, ""}
	}
	for name, attributes := range unaryOperators {
		operators[name] = operator{one((*call).activate), 1, 1, attributes}
	}
	operators["Clip"] = operator{one((*call).activate), 1, 3, "min max"}
	for name := range reductionCodes {
		operators[name] = operator{one((*call).reduction), 1, 2, "axes keepdims noop_with_empty_axes"}
	}
	for name, plain := range microsoft {
		operators["com.microsoft:"+name] = operator{one((*call).quantizedForm), 5, maxInputs, "channels_last opset " + operators[plain].attributes}
	}
	addArithmeticForms()
	addRearrangingForms()
	addMachineLearningOperators()
	addIndexingOperators()
	addDetectionOperators()
	addAttentionOperators()
	addNormalizingOperators()
	addSequenceOperators()
	addFusedOperators()
	addTransformerOperators()
}
