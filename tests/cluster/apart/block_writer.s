# A boot sector that fills sector N of its disk with the 16-bit number N, once per timer tick.
#
# It continues at the first sector that is not written yet. After each write it prints N in hex on
# the serial port, and reads the previous sector back. After an error it prints "E" and stops.

        .code16
        .set BASE, 0x7c00
        .set BUFFER, 0x8000
        .set READ, 0x4200
        .set WRITE, 0x4300

start:  xor %ax, %ax
        mov %ax, %ds
        mov %ax, %es
        mov %ax, %ss
        mov $BASE, %sp
        sti
        cld
        mov %dl, BASE + drive - start
        xor %bp, %bp                    # N
scan:   inc %bp
        call verify
        je scan

next:   mov %bp, %ax
        mov $BUFFER, %di
        mov $256, %cx
        rep stosw
        mov $WRITE, %ax
        call transfer
        call report
        dec %bp
        jz 1f
        call verify
        jne fail
1:      hlt
        add $2, %bp
        jnc next

fail:   mov $'E', %al
        call print
1:      hlt
        jmp 1b

# Sets the zero flag if sector N holds its number.
verify: mov $READ, %ax
        call transfer
        mov %bp, %ax
        mov $BUFFER, %di
        mov $256, %cx
        repe scasw
        ret

transfer:
        mov $BASE + packet - start, %si
        movw $1, 2(%si)
        mov %bp, 8(%si)
        mov BASE + drive - start, %dl
        int $0x13
        jc fail
        ret

report: mov %bp, %bx
        mov $4, %cx
1:      rol $4, %bx
        mov %bl, %al
        and $15, %al
        add $'0', %al
        cmp $'9', %al
        jbe 2f
        add $'a' - '9' - 1, %al
2:      call print
        loop 1b
        mov $10, %al
print:  mov $0x3f8, %dx
        out %al, %dx
        ret

drive:  .byte 0
packet: .word 16, 1, BUFFER, 0, 0, 0, 0, 0

        .org 510
        .word 0xaa55
