# The sandbox program for x86-64. pause-image.ts holds it assembled; .build/generators/machine-code.ts rebuilds it.
        push $0x14002           # the set of INT, TERM and CHLD
        mov %rsp, %rsi
        xor %edi, %edi          # SIG_BLOCK
        xor %edx, %edx
        push $8
        pop %r10
        push $14                # rt_sigprocmask
        pop %rax
        syscall
wait:   lea (%rsp), %rdi
        xor %esi, %esi
        xor %edx, %edx
        push $8
        pop %r10
        mov $128, %eax          # rt_sigtimedwait
        syscall
        cmp $17, %eax           # CHLD
        jne other
reap:   or $-1, %edi            # any child
        movslq %edi, %rdi
        xor %esi, %esi
        push $1                 # WNOHANG
        pop %rdx
        xor %r10d, %r10d
        push $61                # wait4
        pop %rax
        syscall
        test %eax, %eax
        jg reap
        jmp wait
other:  test %eax, %eax
        js wait                 # interrupted
        xor %edi, %edi
        push $60                # exit
        pop %rax
        syscall
