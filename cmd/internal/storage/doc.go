package storage

// This file gives the files that root has written to the user of the service, who could not open them otherwise.
// Its functions do nothing for any other caller. They follow no link below the directory that they are given, because
// its owner could add one that leads to the system's files.
