"""Stripped programs with a SQLite that is compiled here, in different versions and with different compilers and options."""

from checking import ARM64_CLANG, ARM64_GCC, CheckingTest, with_cases
from corpus import compiled, linked

OMITTED = " ".join(f"-DSQLITE_OMIT_{name}" for name in (
    "AUTHORIZATION", "AUTOINIT", "COMPILEOPTION_DIAGS", "COMPLETE", "DECLTYPE", "DEPRECATED", "DESERIALIZE", "GET_TABLE",
    "PROGRESS_CALLBACK", "SHARED_CACHE", "TRACE", "UTF16"))
FOLDED = "-ffunction-sections -fdata-sections -fuse-ld=lld -Wl,--gc-sections,--icf=all"


@with_cases({
    "3_35": ("3.35.2", "clang -O0"),
    "3_36": ("3.36.0", "clang -O0"),
    "gcc_O0": ("3.37.0", "gcc -O0"),
    "gcc_O0_protected": ("3.54.1", "gcc -O0 -fcf-protection -fstack-protector-all"),
    "gcc_O1_without_threads": ("3.53.2", "gcc -O1 -DSQLITE_THREADSAFE=0"),
    "gcc_O2_protected": ("3.39.1", "gcc -O2 -fcf-protection -fstack-protector-all -fno-omit-frame-pointer"),
    "gcc_Os_lto": ("3.45.1", "gcc -Os -flto"),
    "clang_O0_protected": ("3.53.2", "clang -O0 -fcf-protection -fstack-protector-all"),
    "clang_O0_without_pie": ("3.45.1", "clang -O0 -fno-pie -no-pie"),
    "clang_O0_debug": ("3.54.1", "clang -O0 -DSQLITE_DEBUG -DSQLITE_ENABLE_API_ARMOR"),
    "clang_O0_omitted_features": ("3.53.2", f"clang -O0 {OMITTED}"),
    "clang_Os_lto_folded": ("3.54.1", f"clang -Os -flto {FOLDED}"),
    "arm64_gcc_O0_protected": ("3.54.1", f"{ARM64_GCC} -O0 -mbranch-protection=standard -fstack-protector-all"),
    "arm64_gcc_O1_without_pie": ("3.37.0", f"{ARM64_GCC} -O1 -mbranch-protection=pac-ret+leaf -fno-pie -no-pie"),
    "arm64_clang_O0": ("3.45.1", f"{ARM64_CLANG} -O0"),
    "arm64_clang_O0_protected": ("3.53.2", f"{ARM64_CLANG} -O0 -mbranch-protection=standard -fstack-protector-all"),
    "arm64_clang_O1_folded": ("3.39.1", f"{ARM64_CLANG} -O1 -mbranch-protection=standard {FOLDED}"),
})
class ReachableTest(CheckingTest):
    def check(self, version, compiler):
        self.needs_compiler(compiler)
        program = linked(compiler, compiled(version, compiler))
        self.assert_reachable(program, version)
        self.assert_opens_a_node(program, version)


@with_cases({
    "too_old": ("3.34.0", "clang -O0", "3.34"),
    "without_extensions": ("3.54.1", "clang -O0 -DSQLITE_OMIT_LOAD_EXTENSION", "extensions"),
})
class UnreachableTest(CheckingTest):
    def check(self, version, compiler, reason):
        self.assert_not_started(linked(compiler, compiled(version, compiler)), reason)
