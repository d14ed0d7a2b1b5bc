# Links the binary so that it also starts on glibc 2.28 (docs/internals/platforms.md).
include(CheckCSourceCompiles)
check_c_source_compiles("#include <features.h>\nint main(void) { char fits[__GLIBC_PREREQ(2, 34) ? 1 : -1]; }"
    HAS_MERGED_GLIBC)
if(NOT HAS_MERGED_GLIBC)
    return()
endif()

# stand_in(SONAME SOURCE_LIBRARY PATTERN): in glibc 2.28, these functions are in the library SONAME.
function(stand_in soname source_library pattern)
    execute_process(COMMAND ${CMAKE_C_COMPILER} -print-file-name=${source_library}
        OUTPUT_VARIABLE source_library OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
    set(script ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/old_glibc.py)
    set(out ${CMAKE_BINARY_DIR}/old_glibc/${soname})
    file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/old_glibc)
    add_custom_command(
        OUTPUT ${out}
        COMMAND ${Python3_EXECUTABLE} ${script} ${out} ${source_library} ${pattern}
        COMMAND ${CMAKE_C_COMPILER} -shared -nostdlib -fno-builtin -w -o ${out} ${out}.c
            -Wl,-soname=${soname},--version-script=${out}.map
        DEPENDS ${script} ${source_library}
        VERBATIM)
    target_sources(fluxmq PRIVATE ${out})
    set_property(TARGET fluxmq APPEND PROPERTY LINK_DEPENDS ${out})
    # A link option comes before the libraries, and the linker takes the first definition that it finds.
    target_link_options(fluxmq PRIVATE LINKER:--push-state,--no-as-needed,${out},--pop-state)
endfunction()

stand_in(libpthread.so.0 libc.so.6 "(__)?pthread_.*|sem_.*")
stand_in(libdl.so.2 libc.so.6 "dl(addr|close|error|open|sym)")
stand_in(librt.so.1 libc.so.6 "timer_.*")
stand_in(libm.so.6 libm.so.6 ".*")
target_sources(fluxmq PRIVATE ${CMAKE_CURRENT_LIST_DIR}/old_glibc.c)
