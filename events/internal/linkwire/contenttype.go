package linkwire

// JSONContent is the content type that EventStoreDB's protocol gives to an event whose data is JSON.
const JSONContent = "application/json"

// ContentType returns the content type of an event in EventStoreDB's protocol.
func ContentType(isJSON bool) string {
	if isJSON {
		return JSONContent
	}
	return "application/octet-stream"
}
