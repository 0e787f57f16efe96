package actors

// These are the addresses of the entities that record a deployment's backups, restores and horizon. Their IDs are
// the SHA-256 of "backups", "restores" and "horizon", so that no other application has these streams by accident.
var (
	BackupsAddress  = Address{Room: DeploymentType, ID: "9d488c8887ad0009ea705807a2b6fae547eca86906c1065eb0ceb3a147055db6"}
	RestoresAddress = Address{Room: DeploymentType, ID: "9d46823462d9e0a19dd48e9954aaedb745eec5ffc681b8e3dd8869cca251165e"}
	HorizonAddress  = Address{Room: DeploymentType, ID: "4726a1bce9706083939a56b88b657a4c6fe83d9ae0543889df2938517ed1e4f5"}
)
