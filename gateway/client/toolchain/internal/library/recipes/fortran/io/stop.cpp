// This file ends a program as gfortran does. libgfortran closes the files when it exits.
#include "flang/Runtime/stop.h"
#include "terminator.h"
#include <cstdint>
#include <cstdio>
#include <cstdlib>

extern "C" {

[[noreturn]] void _gfortran_stop_numeric(int code, bool quiet);
[[noreturn]] void _gfortran_stop_string(const char *text, std::size_t length, bool quiet);
[[noreturn]] void _gfortran_error_stop_numeric(int code, bool quiet);
[[noreturn]] void _gfortran_error_stop_string(const char *text, std::size_t length, bool quiet);
void _gfortran_pause_numeric(std::int64_t code);
void _gfortran_pause_string(const char *text, std::size_t length);

void RTNAME(StopStatement)(int code, bool isError, bool quiet) {
  if (isError) _gfortran_error_stop_numeric(code, quiet);
  _gfortran_stop_numeric(code, quiet || code == 0); // A STOP without a code arrives as 0.
}

void RTNAME(StopStatementText)(const char *text, std::size_t length, bool isError, bool quiet) {
  if (isError) _gfortran_error_stop_string(text, length, quiet);
  _gfortran_stop_string(text, length, quiet);
}

void RTNAME(PauseStatement)() { _gfortran_pause_string(nullptr, 0); }
void RTNAME(PauseStatementInt)(int code) { _gfortran_pause_numeric(code); }
void RTNAME(PauseStatementText)(const char *text, std::size_t length) { _gfortran_pause_string(text, length); }

void RTNAME(FailImageStatement)() { std::exit(EXIT_FAILURE); }
void RTNAME(ProgramEndStatement)() { std::exit(EXIT_SUCCESS); }
void RTNAME(Exit)(int status) { std::exit(status); }
void RTNAME(Abort)() { std::abort(); }

void RTNAME(ReportFatalUserError)(const char *message, const char *sourceFile, int sourceLine) {
  Fortran::runtime::Terminator{sourceFile, sourceLine}.Crash(message);
}
}

// flang's runtime calls this before it aborts. libgfortran has already written each complete line of the standard output.
void Fortran::runtime::io::FlushOutputOnCrash(const Terminator &) { std::fflush(stdout); }
