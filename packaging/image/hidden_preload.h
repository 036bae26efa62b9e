/* The variable that keeps LD_PRELOAD while the private dynamic linker starts a command. The image's libraries may be for musl, and
   would then crash the command. start.c hides the value, and restore_preload.c gives it back for the application. */
#define HIDDEN_PRELOAD "SQLITE_QUORUM_LD_PRELOAD"
