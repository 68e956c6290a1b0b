// Runs the rest of its command line, and exits with that program's code.
// If a thread ends together with its process, Wine sometimes reports the exit code 0 to a Unix
// parent. A Windows parent gets the right code, and this one has a single thread.
#include <shlwapi.h>
#include <windows.h>

int main(void) {
  STARTUPINFOW startup = {.cb = sizeof startup};
  PROCESS_INFORMATION child;
  DWORD code = 127;
  if (CreateProcessW(NULL, PathGetArgsW(GetCommandLineW()), NULL, NULL, TRUE, 0, NULL, NULL, &startup, &child)) {
    WaitForSingleObject(child.hProcess, INFINITE);
    GetExitCodeProcess(child.hProcess, &code);
  }
  return code;
}
