// This file ends a program as gfortran does. libgfortran closes the files when it exits.
#include "flang/Runtime/stop.h"
#include "terminator.h"
#include <cstdio>
#include <cstdlib>

extern "C" {

[[noreturn]] void _gfortran_stop_numeric(int code, bool quiet);
[[noreturn]] void _gfortran_stop_string(const char *text, std::size_t length, bool quiet);
[[noreturn]] void _gfortran_error_stop_numeric(int code, bool quiet);
[[noreturn]] void _gfortran_error_stop_string(const char *text, std::size_t length, bool quiet);
[[noreturn]] void __shardy_fail(const char *subject, const char *text);

void RTNAME(StopStatement)(int code, bool isError, bool quiet) {
  if (isError) _gfortran_error_stop_numeric(code, quiet);
  _gfortran_stop_numeric(code, quiet || code == 0); // A STOP without a code arrives as 0.
}

void RTNAME(StopStatementText)(const char *text, std::size_t length, bool isError, bool quiet) {
  if (isError) _gfortran_error_stop_string(text, length, quiet);
  _gfortran_stop_string(text, length, quiet);
}

// Without an answer, gfortran's PAUSE ends the program successfully. Programs use it for errors, which a job must not hide.
// flang 19 calls this function for every form of the statement.
void RTNAME(PauseStatement)() { __shardy_fail("PAUSE", "a job cannot be resumed; remove the statement if the program may continue"); }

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
