package io.github.locksteptx.internal;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletRequestWrapper;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.Collections;
import java.util.Enumeration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.springframework.context.i18n.LocaleContextHolder;
import org.springframework.web.context.request.RequestContextHolder;
import org.springframework.web.context.request.ServletRequestAttributes;

/** The request that a batch member would have had alone, for RequestContextHolder and request-scoped beans. */
final class MemberRequest extends HttpServletRequestWrapper {
    private final String path;
    private final Map<String, String> query;
    private final Map<String, String> headers;
    private final Map<String, Object> attributes = new HashMap<>();

    MemberRequest(HttpServletRequest batch, String path, Map<String, String> query, Map<String, String> headers) {
        super(batch);
        this.path = path;
        this.query = new TreeMap<>(query);
        this.headers = headers;
    }

    void run(Runnable work) {
        ServletRequestAttributes scope = new ServletRequestAttributes(this);
        LocaleContextHolder.setLocale(getLocale());
        RequestContextHolder.setRequestAttributes(scope);
        try {
            work.run();
        } finally {
            RequestContextHolder.resetRequestAttributes();
            LocaleContextHolder.resetLocaleContext();
            scope.requestCompleted();
        }
    }

    private static String encode(String text) {
        return URLEncoder.encode(text, StandardCharsets.UTF_8);
    }

    @Override
    public String getServletPath() {
        return path;
    }

    @Override
    public String getRequestURI() {
        return getContextPath() + path;
    }

    @Override
    public StringBuffer getRequestURL() {
        return new StringBuffer(super.getRequestURL().toString().replace(Batches.PATH, path));
    }

    @Override
    public String getQueryString() {
        return query.entrySet().stream().map(pair -> encode(pair.getKey()) + "=" + encode(pair.getValue())).collect(Collectors.joining("&"));
    }

    @Override
    public String getParameter(String name) {
        return query.get(name);
    }

    @Override
    public String[] getParameterValues(String name) {
        return getParameterMap().get(name);
    }

    @Override
    public Enumeration<String> getParameterNames() {
        return Collections.enumeration(query.keySet());
    }

    @Override
    public Map<String, String[]> getParameterMap() {
        return query.entrySet().stream().collect(Collectors.toMap(Map.Entry::getKey, pair -> new String[] {pair.getValue()}));
    }

    @Override
    public String getHeader(String name) {
        return headers.get(name);
    }

    @Override
    public int getIntHeader(String name) {
        return Integer.parseInt(headers.getOrDefault(name, "-1"));
    }

    @Override
    public Enumeration<String> getHeaders(String name) {
        return Collections.enumeration(Stream.ofNullable(headers.get(name)).toList());
    }

    @Override
    public Enumeration<String> getHeaderNames() {
        return Collections.enumeration(headers.keySet());
    }

    @Override
    public Locale getLocale() {
        String languages = headers.get("Accept-Language");
        return languages == null ? Locale.getDefault() : Locale.forLanguageTag(languages.split("[,;]", 2)[0].strip());
    }

    @Override
    public Object getAttribute(String name) {
        return attributes.get(name);
    }

    @Override
    public Enumeration<String> getAttributeNames() {
        return Collections.enumeration(List.copyOf(attributes.keySet()));
    }

    @Override
    public void setAttribute(String name, Object value) {
        attributes.put(name, value);
    }

    @Override
    public void removeAttribute(String name) {
        attributes.remove(name);
    }
}
